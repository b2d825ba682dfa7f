//! Tests of Kafka's script names that `conformance/scripts` cannot compare with the originals: links, old flags, logins, signals.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::node::{Ended, Folder, Node, WAIT_MAX, finish, ottla, within};

/// A node, and a folder with the links.
pub(crate) struct LinkedScripts {
    node: Node,
    folder: Folder,
}

impl LinkedScripts {
    pub(crate) fn new(flags: &[&str]) -> Self {
        let folder = Folder::new();
        for words in [["scripts", "link", "bin"], ["cert", "dev", "."]] {
            assert_eq!(finish(ottla(&folder).args(words)).code, Some(0));
        }
        let usual = ["-d", "data", "-s", "group.initial.rebalance.delay.ms=0"];
        LinkedScripts { node: Node::start(ottla(&folder).args(usual).args(flags)), folder }
    }

    /// A line of bash. `$B` is the node's address, `$S` the flag with it, and `$O` the binary.
    fn shell(&self, line: &str) -> Command {
        let mut command = Command::new("/bin/bash");
        command.args(["-ec", line]).env_clear().current_dir(self.folder.path());
        command
            .env("PATH", "bin")
            .env("O", env!("CARGO_BIN_EXE_ottla"))
            .env("B", self.node.address.to_string());
        command.env("S", format!("--bootstrap-server={}", self.node.address));
        command
    }

    #[track_caller]
    pub(crate) fn check(&self, line: &str, code: i32, out: &str, in_err: &str) -> Ended {
        let ended = finish(&mut self.shell(line));
        assert_eq!((ended.code, ended.out.as_str()), (Some(code), out), "{ended:?}");
        assert!(ended.err.contains(in_err), "{ended:?}");
        ended
    }
}

pub(crate) const PLAINTEXT: &[&str] = &["-l", "127.0.0.1:0"];

#[test]
fn links_replace_nothing_and_old_flags_work() {
    let here = LinkedScripts::new(PLAINTEXT);
    here.check("$O scripts link bin", 0, "", "made 0 links");
    here.check("echo own > kafka-topics.sh; $O scripts link .", 1, "", "--force");
    here.check("echo kafka-* $(< kafka-topics.sh)", 0, "kafka-topics.sh own\n", "");
    here.check("$O scripts link . --force; ./kafka-topics.sh --version", 0, "4.4.0\n", "");
    here.check("exec -a kafka-jmx.sh $O --help", 1, "", "no kafka-jmx");
    here.check("kafka-topics --bogus", 1, "", "bogus is not a recognized option");
    here.check("cub zk-ready $B 1; cub kafka-ready -b $B 1 15", 0, "", "");
    here.check("cub kafka-ready 2 1 -b $B", 1, "", "expected 2 brokers");
    here.check(
        "echo a | kafka-console-producer.sh --broker-list IN://$B --topic t",
        0,
        "",
        "--broker-list",
    );
    here.check(
        "KAFKA_LISTENERS=IN://$B $O kafka-topics --zookeeper zk --list",
        0,
        "t\n",
        "no ZooKeeper",
    );
    here.check("kafka-get-offsets $S > /dev/full", 1, "", "cannot write");
    here.check(
        "kafka-configs $S --alter --broker '' --add-config log.retention.ms=1",
        1,
        "",
        "is empty",
    );
}

#[test]
fn a_consumer_follows_new_topics_and_commits_only_what_it_wrote() {
    let here = LinkedScripts::new(PLAINTEXT);
    let consume = "exec kafka-console-consumer $S --whitelist 't.*' --group g --from-beginning";
    let mut child =
        here.shell(consume).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    within(child.id(), WAIT_MAX, || {
        let mut out = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut err = BufReader::new(child.stderr.take().unwrap()).lines();
        assert!(err.next().unwrap().unwrap().contains("waiting for it"));
        here.check("echo a | kafka-console-producer $S --topic t1", 0, "", "");
        assert_eq!(out.next().unwrap().unwrap(), "a");
        here.check(&format!("kill {}", child.id()), 0, "", "");
        assert_eq!(err.next().unwrap().unwrap(), "Processed a total of 1 messages");
        assert_eq!(child.wait().unwrap().code(), Some(143));
    });
    here.check("echo b | kafka-console-producer $S --topic t1", 0, "", "");
    here.check(&format!("{consume} > /dev/full"), 1, "", "cannot write");
    here.check(&format!("{consume} --max-messages 1"), 0, "b\n", "");
}

#[test]
fn a_password_is_set_and_used_over_tls() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let here = LinkedScripts::new(&[
        "--config=server.properties",
        "--set=listeners=SASL_SSL://127.0.0.1:0,SSL://127.0.0.1:0",
        "--set=sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        &format!(
            "--set=listener.name.sasl_ssl.plain.sasl.jaas.config={plain} user_admin=\"first\";"
        ),
    ]);
    let login = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config={plain} username=admin password=first;"
    );
    let alter = format!(
        "kafka-configs $S --command-config <(echo \"$(< client.properties)\n{login}\") --alter --user ann --add-config"
    );
    let wrong =
        here.check(&format!("{alter} 'SCRAM-SHA-512=[pasword=hidden]'"), 1, "", "password=TEXT");
    assert!(!wrong.err.contains("hidden"));
    let both =
        r#"'SCRAM-SHA-256=[password=other],SCRAM-SHA-512=[iterations=4097,password=a,"b\=]'"#;
    here.check(&format!("{alter} {both}"), 0, "Completed updating config for user ann.\n", "");
    let cat = "$O cat -b $B -t t -X security.protocol=sasl_ssl -X ssl.ca.location=ca.pem -X ssl.key.location=client.pem \
               -X ssl.certificate.location=client.pem -X sasl.mechanisms=SCRAM-SHA-512 -X sasl.username=ann -X sasl.password";
    here.check(
        &format!(r#"echo x | {cat}='a,"b\=' -P; {cat}='a,"b\=' -Ce"#),
        0,
        "x\n",
        "Reached end",
    );
    here.check(&format!("{cat}=other -L"), 1, "", "SaslAuthenticationException");
}

#[test]
fn a_member_reads_a_partition_that_is_added_while_it_runs() {
    let quick = [
        "--set=group.consumer.min.heartbeat.interval.ms=100",
        "--set=group.consumer.heartbeat.interval.ms=100",
    ];
    let here = LinkedScripts::new(&[PLAINTEXT, &quick].concat());
    let line = "echo a | $O cat -b $B -t t
        kafka-console-consumer $S --topic t --group g --command-property group.protocol=consumer --from-beginning --max-messages 2 | {
            read first; kafka-topics $S --alter --topic t --partitions 2; echo b | $O cat -b $B -t t -p 1
            read second; echo $first $second
        }";
    here.check(line, 0, "a b\n", "a total of 2");
}
