//! Placeholders in the settings of a running node and of its clients, and the warnings at its start.

use crate::shell::BashSession;

const FILES: &str = r#"cat > providers <<'END'
config.providers=env,file
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=ANN_\\w+
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
END
cat providers - > node <<END
config.providers.file.param.allowed.paths=$PWD/safe
listeners=IN://127.0.0.1:0
listener.security.protocol.map=IN:SASL_PLAINTEXT
inter.broker.listener.name=IN
sasl.enabled.mechanisms=PLAIN
metric.reporters=com.example.Reporter
END
cat providers - > ann <<'END'
security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=a.PlainLoginModule required username="ann" password="${env:ANN_WORD}";
END
echo 'sasl.jaas.config=a.PlainLoginModule required user_ann="${env:ANN_WORD}";' > users
mkdir safe; printf 'word=second-canary\nms=7000\n' > safe/file; cp safe/file unsafe; ln -s ../unsafe safe/link"#;

#[test]
fn a_node_and_its_clients_resolve_placeholders() {
    let session =
        BashSession::new(FILES, "ANN_WORD=canary exec ottla server -d data -c <(cat node users)");
    let list = "ottla topic list -b $B --command-config ann";
    session.check(&format!("ANN_WORD=canary {list}"), true, "");
    session.check(&format!("ANN_WORD='${{env:ANN_WORD}}' {list}"), false, "invalid credentials");
    session.check(
        list,
        false,
        "sasl.jaas.config: cannot resolve ${env:ANN_WORD}: the variable is not set",
    );
    session.check(
        "ottla server -d other -c <(cat node users)",
        false,
        "cannot resolve ${env:ANN_WORD}",
    );
    session.check(
        "ottla config check -c node -s 'ssl.protocol=${env:OTHER_ANN_WORD}'",
        false,
        "does not allow",
    );

    let configs = "ANN_WORD=canary kafka-configs.sh $S --command-config ann --entity-type brokers";
    let alter = |whom: &str, pair: &str| {
        format!("{configs} {whom} --alter --add-config-file <(echo '{pair}')")
    };
    let own = "--entity-name 1";
    let all = "--entity-default";
    for (whom, pair, succeeds, text) in [
        (all, "log.retention.ms=${file:safe/file:ms}", true, "Completed"),
        (all, "log.retention.ms=${file:safe/file:word}", false, "is invalid"),
        (own, "log.retention.ms=${file:safe/link:ms}", false, "allowed.paths"),
        (own, "log.retention.ms=${file:safe/../unsafe:ms}", false, "allowed.paths"),
        (
            own,
            "listener.name.in.sasl.enabled.mechanisms=${file:safe/file:word}",
            false,
            "cannot use",
        ),
        (own, "ssl.protocol=${file:safe/file:word}", true, "Completed"),
    ] {
        let printed = session.check(&alter(whom, pair), succeeds, text);
        assert!(!printed.to_lowercase().contains("canary"), "{printed}");
    }
    let described =
        session.check(&format!("{configs} {own} --describe --all"), true, "log.retention.ms=7000");
    assert!(
        described.contains("ssl.protocol=${file:safe/file:word}") && !described.contains("canary")
    );
    let users = r#"listener.name.in.plain.sasl.jaas.config=a.PlainLoginModule required user_ann="${file:safe/file:word}";"#;
    session.check(&alter(own, users), true, "Completed");
    session.check(&format!("ANN_WORD=second-canary {list}"), true, "");

    session.node.signal("TERM");
    let log = session.node.wait().err;
    assert!(log.contains("metric.reporters") && !log.contains("canary"), "{log}");
}

#[test]
fn revoked_users_stay_out_when_a_placeholder_has_lost_its_value() {
    let start = "ANN_WORD=canary exec ottla server -d data -c <(cat node users)";
    let session = BashSession::new(&format!("{FILES}\necho 'word=a${{b}}' > safe/file"), start);
    let users = r#"listener.name.in.plain.sasl.jaas.config=a.PlainLoginModule required user_ann="${file:safe/file:word}";"#;
    let alter = "ANN_WORD=canary kafka-configs.sh $S --command-config ann --entity-type brokers --entity-name 1 --alter";
    session.check(&format!("{alter} --add-config-file <(echo '{users}')"), true, "Completed");
    let list = "ottla topic list -b $B --command-config ann";
    session.check(&format!("ANN_WORD='a${{b}}' {list}"), true, "");
    session.node.signal("TERM");
    let BashSession { node, folder } = session;
    node.wait();
    let copy = format!("{FILES}\nrm safe/file; cp -a {}/data .", folder.path().display());
    let session = BashSession::new(&copy, start);
    session.check(&format!("ANN_WORD=canary {list}"), false, "invalid credentials");
}

#[test]
fn an_error_does_not_repeat_a_value_that_was_provided_earlier() {
    let more =
        "echo path=server.pem > safe/file; echo ssl.keystore.location=server.pem >> providers";
    let start = "exec ottla server -d data -c providers -s listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0";
    let session = BashSession::new(&format!("{FILES}\n{more}"), start);
    let alter = "kafka-configs.sh $S --entity-type brokers --entity-name 1 --alter --add-config listener.name.ssl.ssl";
    let line = "cp server.pem canary; echo path=canary > safe/file";
    session.check(
        &format!("{line}; {alter}'.keystore.location=${{file:safe/file:path}}'"),
        true,
        "",
    );
    let printed = session.check(&format!("rm canary; {alter}.protocol=TLSv1.3"), false, "hidden");
    assert!(!printed.contains("canary"), "{printed}");
}

#[test]
fn java_properties_fill_login_files() {
    let files = r#"echo 'KafkaServer { a.PlainLoginModule required user_ann="${word}${/}${{x}}"; };
        KafkaClient { a.PlainLoginModule required username=ann password="${own}"; };' > jaas"#;
    let options = "KAFKA_OPTS='-Djava.security.auth.login.config=jaas";
    let start = format!("{options} -Dword=canary' exec ottla server -d data -c node");
    let session = BashSession::new(&format!("{FILES}\n{files}"), &start);
    let list = "ottla topic list -b $B --command-config <(grep -v jaas ann)";
    session.check(&format!("{options} -Down=canary/${{{{x}}}}' {list}"), true, "");
    session.check(
        &format!("{options} -Down=${{word}}/${{{{x}}}}' {list}"),
        false,
        "invalid credentials",
    );
    session.check(&format!("{options}' {list}"), false, "password refers to a Java property");
}

#[test]
fn config_check_fails_for_mistakes() {
    let session = BashSession::new("", "exec ottla server -d data -l 127.0.0.1:0");
    for (line, succeeds, text) in [
        ("ottla config check -c <(echo 'log.dirs=/data # big disk')", false, "a line of its own"),
        ("ottla server -s 'log.dirs=~/kafka'", false, "write the whole path"),
        (
            "mkdir -p '~/kafka'; ottla config check -s 'log.dirs=~/kafka'",
            false,
            "would start, but not as meant",
        ),
        ("ottla config check -s super.users=User:a,User:b", false, "semicolons"),
        ("ottla config check -s ottla.audit.file=none/audit", false, "cannot write none/audit"),
        (
            "mkdir empty; ottla config check -s ottla.audit.file=empty/audit; rmdir empty",
            true,
            "would start",
        ),
        (
            "ottla config check -s create.topic.policy.class.name=a.B",
            false,
            "cannot load this Java class",
        ),
        (
            "ottla config list --changed -s listener.name.a.sasl.oauthbearer.token.endpoint.url=https://a:b@c",
            true,
            "https://[hidden]@c",
        ),
    ] {
        session.check(line, succeeds, text);
    }
}
