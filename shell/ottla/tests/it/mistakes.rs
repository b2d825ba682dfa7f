//! The commands report ambiguous input instead of guessing: names from clients, units, lists, profiles, a forgotten login.

use crate::scripts::{LinkedScripts, PLAINTEXT};
use crate::shell::BashSession;

#[test]
fn a_name_forges_no_row_and_programs_get_it_exactly() {
    let here = LinkedScripts::new(PLAINTEXT);
    let seek = r"$O topic create t $S; $O group seek $'g\e[31m\nFAKE' -t t --to 0 $S -o jsonl";
    let moved = "t created\n{\"after\":0,\"before\":null,\"partition\":0,\"topic\":\"t\"}\n";
    here.check(seek, 0, moved, "");
    let table = "GROUP              TYPE     STATE  COORDINATOR  LAG\ng\\u001b[31m\\nFAKE  classic  Empty  1            0\n";
    here.check("$O group list $S", 0, table, "");
    here.check("kafka-consumer-groups $S --list", 0, "g\u{1b}[31m\nFAKE\n", "");
    here.check(r"$O group describe $'h\e\n' $S", 5, "", r#""h\u001b\n""#);
}

#[test]
fn input_is_taken_whole_or_refused() {
    let here = LinkedScripts::new(PLAINTEXT);
    here.check(r"printf 'k\tv\n\n' | $O produce t -K '\t' -H a=b $S", 0, "", "");
    here.check("$O cat -b $B -CeqJ -t t | $O produce u -i jsonl $S", 0, "", "");
    here.check(
        r#"printf '{"value":1.10}\n{"id":1}\n' | $O produce u -i jsonl $S"#,
        2,
        "",
        "line 2: ",
    );
    here.check("$O consume u -e -f '%k=%v %h;' $S", 0, "k=v a=b;=1.10 ;", "");
    here.check("$O group seek g -t u --to @1798270000 $S", 2, "", "@1798270000s");
    here.check("$O consume u -e -g g --from 1 $S", 2, "", "ottla group seek");
    let file = r#"<(echo '{"partitions":[{"topic":"t","partition":0,"offset":1}]},')"#;
    let deleted = "Executing records delete operation\nRecords delete operation completed:\n\
                   partition: t-0\tlow_watermark: 1\n";
    here.check(&format!("kafka-delete-records $S --offset-json-file {file}"), 0, deleted, "");
    let class = "kafka-run-class.sh -name x kafka.tools.GetOffsetShell --broker-list $B --topic u";
    here.check(class, 0, "u:0:2\n", "");
    here.check("kafka-run-class.sh kafka.tools.JmxTool", 1, "", "cannot load");
    let bytes = r"printf 'a\\\xc3' | $O produce b $S; kafka-console-consumer $S --topic b --from-beginning \
        --max-messages 1 --value-deserializer org.apache.kafka.common.serialization.BytesDeserializer";
    here.check(bytes, 0, "a\\x5C\\xC3\n", "");
}

#[test]
fn the_topic_decides_how_large_a_record_may_be() {
    let here = BashSession::new("", "exec ottla server -d data -l 127.0.0.1:0");
    let lines = |mib: u32| {
        format!("{{ echo a; head -c {mib}M /dev/zero; echo; echo b; }} | ottla produce $S")
    };
    here.check(
        "ottla topic create usual $S; ottla topic create wide -c max.message.bytes=40MB $S",
        true,
        "",
    );
    here.check(&format!("{} usual", lines(2)), false, "max.message.bytes");
    here.check(&format!("{} usual -z lz4", lines(2)), true, "");
    here.check(&format!("{} wide", lines(33)), true, "");
    here.check(&format!("{} wide --transactional-id x", lines(2)), true, "");
    here.check(&format!("{} wide", lines(100)), false, "socket.request.max.bytes");
    let sizes = |topic: &str| {
        here.run(&format!("ottla consume {topic} -e --isolation uncommitted -f '%V ' $S")).out
    };
    assert_eq!([sizes("usual"), sizes("wide")], ["1 1 2097152 1 ", "1 34603008 1 1 2097152 1 1 "]);
}

#[test]
fn small_lines_reach_a_topic_with_a_small_limit_once_and_in_order() {
    let here = BashSession::new("", "exec ottla server -d data -l 127.0.0.1:0");
    here.check("seq 20000 > lines", true, "");
    for (topic, flags) in ["", "-a 1", "-z lz4", "--transactional-id x"].iter().enumerate() {
        let create = format!("ottla topic create {topic} -c max.message.bytes=5000 $S");
        here.check(&format!("{create}; ottla produce {topic} {flags} $S < lines"), true, "");
        here.check(&format!("ottla consume {topic} -n 20000 $S | cmp - lines"), true, "");
        here.check(&format!("ottla consume {topic} -e $S | cmp - lines"), true, "");
    }
    // Only the line that is too large fails.
    here.check("ottla topic create t -c max.message.bytes=5000 $S", true, "");
    here.check("sed \"700a $(printf %6000s x | tr ' ' x)\" lines | head -1500 > mixed", true, "");
    here.check("ottla produce t $S < mixed", false, "max.message.bytes");
    here.check("ottla consume t -e $S | cmp - <(head -1499 lines)", true, "");
}

#[test]
fn a_new_group_starts_at_a_time_ago() {
    let here = LinkedScripts::new(PLAINTEXT);
    let lines = r#"printf '{"value":"old","timestamp":1}\n{"value":"new"}\n'"#;
    here.check("$O topic create t -c retention.ms=-1 $S", 0, "t created\n", "");
    here.check(&format!("{lines} | $O produce t -i jsonl --keep-timestamp $S"), 0, "", "");
    here.check("$O consume t -e -g g --from @-1h $S", 0, "new\n", "");
}

#[test]
fn misspelt_keys_of_clients_and_of_listeners_are_named() {
    let here = LinkedScripts::new(PLAINTEXT);
    let meant = "unknown configuration securty.protocol; did you mean security.protocol?";
    here.check(
        "echo securty.protocol=SSL > f; $O topic create t $S --command-config f",
        0,
        "t created\n",
        meant,
    );
    here.check("kafka-topics $S --list --command-config f", 0, "t\n", meant);
    let line = "KAFKA_LISTENERS=IN_SIDE://:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN_SIDE:PLAINTEXT \
        KAFKA_LISTENER_NAME_IN__SIDE_MAX_CONNECTIONS=9 KAFKA_LISTENER_NAME_OUT_MAX_CONNECTIONS=9 \
        $O config check | while read -r line; do [[ $line != *'no such listener'* ]] || echo ${line#*S: }; done";
    let named = "listener.name.out.max.connections has no effect: this node has no such listener, only CONTROLLER, IN_SIDE\n";
    here.check(line, 0, named, "");
}

#[test]
fn json_that_loses_bytes_comes_with_a_warning() {
    let here = LinkedScripts::new(PLAINTEXT);
    let line = r"printf 'a\xff\n' | $O produce t $S; $O cat -b $B -CeqJ -t t > /dev/null";
    here.check(line, 0, "", "not UTF-8");
}

#[test]
fn a_list_of_topics_gives_an_acl_for_each() {
    let authorizer =
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let here = LinkedScripts::new(
        &[PLAINTEXT, &[authorizer, "--set=super.users=User:ANONYMOUS"]].concat(),
    );
    let both = "PRINCIPAL  PERMISSION  OPERATION  RESOURCE  NAME  PATTERN  HOST\n\
                User:ann   ALLOW       READ       TOPIC     a     LITERAL  *\n\
                User:ann   ALLOW       READ       TOPIC     b     LITERAL  *\n";
    here.check("$O acl allow ann --operation read --topic a,b $S", 0, both, "");
    here.check("$O acl delete --topic a,b $S", 0, both, "");
    here.check("$O acl allow ann --operation read --topic 'a b' $S", 2, "", "no topic matches");
}

#[test]
fn settings_of_a_running_cluster_change() {
    let here = LinkedScripts::new(PLAINTEXT);
    let get = |key: &str, row: &str| {
        here.check(
            &format!("$O config get {key} $S | {{ read _; read row; echo $row; }}"),
            0,
            row,
            "",
        );
    };
    here.check("$O config set log.retention.ms=7d $S", 0, "log.retention.ms set\n", "");
    get("log.retention.ms", "log.retention.ms 604800000 DynamicDefaultBroker 1\n");
    here.check("$O config set log.retention.ms=1h --broker 1 $S", 0, "log.retention.ms set\n", "");
    here.check(
        "$O config unset log.retention.ms $S",
        0,
        "log.retention.ms unset\n",
        "broker 1 keeps",
    );
    get("log.retention.ms", "log.retention.ms 3600000 DynamicBroker 1\n");
    here.check("$O topic create t -c max.message.bytes=2MB $S", 0, "t created\n", "");
    get("max.message.bytes -t t", "max.message.bytes 2000000 Topic\n");
    here.check("$O config set retention.ms=1 $S", 5, "", "need --topic");
    here.check("$O config unset log.retension.ms $S", 5, "", "no key");
    here.check("$O config unset log.retention.ms -t t $S", 5, "", "no key");
    here.check("$O config unset retention.ms -t t $S", 0, "retention.ms unset\n", "");
    let stray = "kafka-configs $S --alter --entity-type brokers --entity-default --add-config a.b=1 > /dev/null; \
                 $O config unset a.b $S";
    here.check(stray, 0, "a.b unset\n", "");
    here.check("$O config get nothing $S", 5, "", "no key");
    here.check("$O config get --broker 9 $S", 5, "", "no broker 9");
    here.check("$O config set retention.ms=1 -t missing $S", 5, "", "missing");
}

#[test]
fn a_profile_names_the_cluster_and_keeps_its_login_to_itself() {
    let here = LinkedScripts::new(PLAINTEXT);
    let check = |line: &str, code, out, err| {
        here.check(&format!("export HOME=$PWD; {line}"), code, out, err)
    };
    let none = "NAME  PARTITIONS  REPLICAS\n";
    check("$O profile set a -b $B; $O profile use a", 0, "a set\na is in use\n", "");
    check("$O topic list", 0, none, "");
    check(
        "echo security.protocol=X > login; $O profile set b -b $B --command-config login",
        0,
        "b set\n",
        "",
    );
    check("$O profile use b; cd /; $O topic list", 2, "b is in use\n", "security.protocol=X");
    check("$O topic list -b $B", 0, none, "");
    check("OTTLA_PROFILE=a $O topic list", 0, none, "");
    check("OTTLA_BOOTSTRAP=: OTTLA_COMMAND_CONFIG=login $O topic list --profile a", 0, none, "");
    check("OTTLA_PROFILE=a OTTLA_BOOTSTRAP=$B $O topic list", 2, "", "unset one");
    check("$O profile set c -b $B --command-config <(echo)", 2, "", "pipe");
    check("$O profile set c -b ''", 2, "", "--bootstrap");
    check("$O profile delete b; $O topic list --profile b", 2, "b deleted\n", "no profile \"b\"");
    check("echo 'bootstrp = 1' >> .config/ottla/config.toml; $O profile use a", 2, "", "bootstrp");
}

#[test]
fn a_forgotten_login_is_named() {
    let here = LinkedScripts::new(&[
        "--set=listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
        "--set=sasl.enabled.mechanisms=SCRAM-SHA-512",
    ]);
    let advice = "security.protocol=SASL_PLAINTEXT, sasl.mechanism=SCRAM-SHA-512";
    here.check("$O topic list $S", 4, "", advice);
    here.check("$O cluster status $S", 4, "", advice);
    here.check("kafka-get-offsets $S", 1, "", advice);
}

#[test]
fn a_group_whose_joins_were_all_refused_is_missing_with_the_cause() {
    let start = "exec ottla server -d data -l 127.0.0.1:0 -s group.min.session.timeout.ms=100000";
    let session = BashSession::new("", start);
    let consume = "echo 1 | ottla produce t -b $B; ottla consume t -g g -e -b $B";
    session.check(consume, false, "INVALID_SESSION_TIMEOUT");
    let printed = session.check("ottla group describe g -b $B", false, "GROUP_ID_NOT_FOUND");
    assert!(printed.contains("likely fix: Set the session timeout"), "{printed}");
}
