//! Every reader of a file or of standard input gets a file, a pipe, and an input past its limit. The limits are those of
//! the table in `docs/reference/limits.md`.

use crate::shell::BashSession;

const START: &str = "exec ottla server -d data -l 127.0.0.1:0";
const SSL: &str = "ottla config check -c server.properties";
const SASL: &str = "ottla config check -s listeners=SASL_PLAINTEXT://:1 -s security.inter.broker.protocol=SASL_PLAINTEXT";

/// `command` reads `$1`. With the file `input` it ends as `expected` says, which an empty input would not cause.
fn check(
    session: &BashSession,
    command: &str,
    input: &str,
    expected: (bool, &str),
    limit_mib: u64,
) {
    let run = |call: &str| format!("run() {{ {command}; }}\n{call}");
    for call in [
        format!("run {input}"),
        format!("run <(cat {input})"),
        format!("cat {input} | run /dev/stdin"),
    ] {
        session.check(&run(&call), expected.0, expected.1);
    }
    let large = format!("truncate -s {} large; run large", (limit_mib << 20) + 1);
    // An endless input fills the memory up to the limit.
    for call in [Some(&*large), (limit_mib <= 256).then_some("run /dev/zero")].into_iter().flatten()
    {
        session.check(&run(call), false, &format!(" than {limit_mib} MiB"));
    }
}

#[test]
fn a_node_reads_its_settings_and_stores() {
    let files = r#"echo num.partitions=77 > settings; echo 77 > number
        echo 'KafkaServer { a.PlainLoginModule required user_a=b; };' > jaas; echo '{"keys":[]}' > keys"#;
    let session = BashSession::new(files, START);
    let provider = |class: &str, place: &str| {
        format!(
            "ottla config list --changed -s config.providers=p -s \"num.partitions=\\${{p:{place}}}\" \
             -s config.providers.p.class=org.apache.kafka.common.config.provider.{class}ConfigProvider"
        )
    };
    let jaas = format!(
        "KAFKA_OPTS=-Djava.security.auth.login.config=$1 {SASL} -s sasl.enabled.mechanisms=PLAIN"
    );
    let keys = format!(
        "{SASL} -s sasl.enabled.mechanisms=OAUTHBEARER -s sasl.oauthbearer.jwks.endpoint.url=file:$1 \
         -s sasl.oauthbearer.expected.issuer=a -s sasl.oauthbearer.expected.audience=a"
    );
    for (command, input, expected, limit) in [
        ("ottla config list --changed -c $1", "settings", (true, "77"), 4),
        ("KAFKA_NUM_PARTITIONS_FILE=$1 ottla config list --changed", "number", (true, "77"), 4),
        (&provider("File", "$1:num.partitions"), "settings", (true, "77"), 4),
        (&provider("Directory", "$(dirname $1):$(basename $1)"), "number", (true, "77"), 4),
        (&jaas, "jaas", (true, "would start"), 4),
        (&keys, "keys", (false, "no signing key"), 1),
        (&format!("{SSL} -s ssl.keystore.location=$1"), "server.pem", (true, "would start"), 16),
        (&format!("{SSL} -s ssl.truststore.location=$1"), "ca.pem", (true, "would start"), 16),
        ("ottla cert check $1", "server.pem", (true, "CN=node"), 16),
        ("ottla cert check server.pem --ca $1", "ca.pem", (true, "CN=node"), 16),
    ] {
        check(&session, command, input, expected, limit);
    }
    session.check("kafka-server-start.sh -daemon <(cat settings)", false, "leave out -daemon");
    session.node.signal("TERM");
    let BashSession { node, folder } = session;
    node.wait();
    let saved = format!("ottla storage save-metadata saved -d {}/data", folder.path().display());
    let session = BashSession::new(&saved, START);
    // A data directory can be recovered from a file only once, so each run works on a fresh copy.
    let recover = format!(
        "rm -rf copy; cp -a {}/data copy; ottla storage recover-quorum $1 -d copy",
        folder.path().display()
    );
    check(&session, &recover, "saved", (true, "epoch"), 8192);
}

#[test]
fn clients_read_their_settings() {
    let files = r#"echo security.protocol=X > protocol; echo retention.ms=x > added
        echo print.offset=true > formatter; echo parse.key=true > reader
        mkdir ottla; printf '[profiles.far]\nbootstrap="a:1"' > profiles"#;
    let session = BashSession::new(files, START);
    session.check("ottla topic create t -b $B; echo a | ottla produce t -b $B", true, "");
    let list = |settings: &str| {
        format!("ottla topic list -b $B --timeout 1 --command-config <(printf '{settings}' $1)")
    };
    let store = list(r"security.protocol=SSL\nssl.keystore.location=%s");
    let kcat_key = "ottla cat -L -b $B -X security.protocol=X -X ssl.key.location=$1";
    for (command, input, expected, limit) in [
        ("ottla topic list -b $B --command-config $1", "protocol", (false, "=X is unknown"), 4),
        (
            "ln -sf $(realpath -s $1) ottla/config.toml; XDG_CONFIG_HOME=$PWD ottla profile list",
            "profiles",
            (true, "far"),
            1,
        ),
        ("kafka-topics.sh $S --list --command-config $1", "protocol", (false, "=X is unknown"), 4),
        ("ottla cat -L -b $B -F $1", "protocol", (false, "=X is unknown"), 4),
        (kcat_key, "client.pem", (false, "=X is unknown"), 4),
        (&store, "ca.pem", (false, "no private key"), 16),
        (
            "kafka-configs.sh $S --alter --topic t --add-config-file $1",
            "added",
            (false, "value x"),
            4,
        ),
        (
            "kafka-console-consumer.sh $S --topic t --partition 0 --offset 0 --max-messages 1 --formatter-config $1",
            "formatter",
            (true, "Offset:0"),
            4,
        ),
        (
            "kafka-console-producer.sh $S --topic t --reader-config $1 3<&0 < protocol",
            "reader",
            (false, "separator"),
            4,
        ),
    ] {
        // The console producer needs standard input for its records.
        let command = command.replace("--reader-config $1", "--reader-config ${1/stdin/fd/3}");
        check(&session, &command, input, expected, limit);
    }
}

#[test]
fn a_client_reads_its_token() {
    let files = r#"part() { printf "$1" | base64 -w0 | tr -d = | tr +/ -_; }
        echo "$(part '{"alg":"none"}').$(part '{"sub":"ann","iat":1,"exp":9999999999}')." > token"#;
    let start = "exec ottla server -d data -s listeners=SASL_PLAINTEXT://127.0.0.1:0 -s sasl.enabled.mechanisms=OAUTHBEARER \
        -s security.inter.broker.protocol=SASL_PLAINTEXT -s ottla.oauthbearer.allow.unsecured=true";
    let settings = r"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:%s";
    let command = format!("ottla topic list -b $B --command-config <(printf '{settings}' $1)");
    check(&BashSession::new(files, start), &command, "token", (true, ""), 1);
}

#[test]
fn scripts_read_their_lists() {
    let files = r#"echo '{"topics":[{"topic":"t"}]}' > topics; echo t,0,0 > offsets
        echo '{"partitions":[{"topic":"t","partition":0,"replicas":[1],"offset":0}]}' > partitions"#;
    let session = BashSession::new(files, START);
    session.check("ottla topic create t -b $B", true, "");
    for (command, input, text) in [
        ("kafka-delete-records.sh $S --offset-json-file $1", "partitions", "t-0"),
        (
            "kafka-leader-election.sh $S --election-type preferred --path-to-json-file $1",
            "partitions",
            "t-0",
        ),
        (
            "kafka-reassign-partitions.sh $S --verify --reassignment-json-file $1",
            "partitions",
            "t-0",
        ),
        (
            "kafka-reassign-partitions.sh $S --generate --broker-list 1 --topics-to-move-json-file $1",
            "topics",
            "\"t\"",
        ),
        (
            "kafka-consumer-groups.sh $S --group g --reset-offsets --dry-run --export --from-file $1",
            "offsets",
            "t,0,0",
        ),
        (
            "kafka-producer-perf-test.sh $S --topic t --num-records 1 --throughput -1 --payload-file $1",
            "offsets",
            "records read: 1",
        ),
    ] {
        check(&session, command, input, (true, text), 256);
    }
}

#[test]
fn records_and_passwords_are_read() {
    let session = BashSession::new("echo first > line", START);
    for (topic, command) in [
        ("a", "ottla produce a -b $B < $1"),
        ("b", "kafka-console-producer.sh $S --topic b < $1"),
        ("c", "ottla cat -P -b $B -t c < $1"),
        ("d", "ottla cat -P -b $B -t d $1"),
        ("e", "ottla cat -P -b $B -t e -l $1"),
    ] {
        session.check(&format!("ottla topic create {topic} -b $B"), true, "");
        check(&session, command, "line", (true, ""), 128);
        let read = session.check(&format!("ottla cat -C -e -q -b $B -t {topic}"), true, "");
        assert_eq!(read.split_whitespace().collect::<Vec<_>>(), ["first"; 3], "{command}");
    }
    session.check(
        "ottla user set a -b $B < line; cat line | ottla user set b -b $B",
        true,
        "b can log in",
    );
    session.check("ottla user set a -b $B < /dev/zero", false, "longer than 64 KiB");
}
