//! Tests of the settings that the variables and files of Kafka's container images turn into.

use ottla_config::parse::environment;
use ottla_env::Env as _;
use ottla_env::sim::Sim;

use super::*;

/// The added settings as lines without quotes, or the error. Blanks separate the variables.
fn added(variables: &str, files: &[(&str, &str)]) -> Result<Vec<String>, String> {
    let sim = Sim::new(1);
    let env = sim.node("node");
    for (path, text) in files {
        let path = Path::new(path);
        env.disk().create_dir_all(path.parent().unwrap()).unwrap();
        env.disk().replace_file(path, text.as_bytes()).unwrap();
    }
    let pairs = variables.split_whitespace().map(|word| word.split_once('=').unwrap());
    let mut given =
        environment::parse(pairs.map(|(name, value)| (format!("KAFKA_{name}"), value.to_owned())));
    let count = given.settings.len();
    add_settings(env.disk(), &given.security, &mut given.settings)?;
    let line = |setting: &Setting| format!("{}={}", setting.key, setting.value.replace('"', ""));
    Ok(given.settings[count..].iter().map(line).collect())
}

#[test]
fn a_key_wins_over_the_listeners_section_and_that_over_the_servers() {
    let file = "\u{feff}KafkaServer { a.ScramLoginModule required username=s;\r\n a.PlainLoginModule required user_a=1;\
        a.PlainLoginModule required user_a=0 user_z=9; }; b.KafkaServer { a.PlainLoginModule required user_b=2; };";
    let variables = "LISTENERS=A://:1,B://:2,C://:3 SASL_ENABLED_MECHANISMS=PLAIN \
        LISTENER_SECURITY_PROTOCOL_MAP=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT,C:SASL_PLAINTEXT \
        LISTENER_NAME_C_PLAIN_SASL_JAAS_CONFIG=own OPTS=-Djava.security.auth.login.config=/etc/jaas";
    let expected = [
        "listener.name.a.plain.sasl.jaas.config=a.PlainLoginModule required user_a=1 user_z=9;",
        "listener.name.b.plain.sasl.jaas.config=a.PlainLoginModule required user_b=2;",
    ];
    assert_eq!(added(variables, &[("/etc/jaas", file)]).unwrap(), expected);
}

#[test]
fn stores_and_passwords_come_from_the_secrets_folder() {
    let variables = "ADVERTISED_LISTENERS=SSL://h:1 SSL_KEYSTORE_FILENAME=k.jks SSL_KEY_CREDENTIALS=creds \
        SSL_TRUSTSTORE_FILENAME=unused SSL_TRUSTSTORE_LOCATION=/own";
    let files = [("/etc/kafka/secrets/k.jks", ""), ("/etc/kafka/secrets/creds", "a b\r\n")];
    let expected = ["ssl.keystore.location=/etc/kafka/secrets/k.jks", "ssl.key.password=a b"];
    assert_eq!(added(variables, &files).unwrap(), expected);
}

#[test]
fn bitnamis_clients_are_no_users_of_the_controller_listener() {
    let variables = "CFG_LISTENERS=IN://:1,OUT://:2,CONTROLLER://:3,SSL://:4 CFG_INTER_BROKER_LISTENER_NAME=IN \
        CFG_LISTENER_SECURITY_PROTOCOL_MAP=IN:SASL_PLAINTEXT,OUT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT \
        CFG_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256 CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN \
        CLIENT_USERS=a,b CLIENT_PASSWORDS=1;2 INTER_BROKER_PASSWORD=3 CONTROLLER_USER=c CONTROLLER_PASSWORD=4 \
        TLS_TYPE=pem TLS_OUT_CLIENT_AUTH=requested";
    let files = [
        ("/bitnami/kafka/config/certs/kafka.keystore.pem", "chain"),
        ("/bitnami/kafka/config/certs/kafka.keystore.key", "key"),
        ("/opt/bitnami/kafka/config/certs/kafka.truststore.pem", ""),
    ];
    let expected = [
        "ssl.keystore.key=key",
        "ssl.keystore.certificate.chain=chain",
        "ssl.truststore.location=/opt/bitnami/kafka/config/certs/kafka.truststore.pem",
        "ssl.client.auth=required",
        "listener.name.out.ssl.client.auth=requested",
        "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
        "listener.name.controller.plain.sasl.jaas.config=PlainLoginModule required user_c=4 username=c password=4;",
        "listener.name.in.plain.sasl.jaas.config=PlainLoginModule required user_a=1 user_b=2 user_user=3 username=user password=3;",
        "listener.name.in.scram-sha-256.sasl.jaas.config=ScramLoginModule required username=user password=3;",
        "listener.name.out.plain.sasl.jaas.config=PlainLoginModule required user_a=1 user_b=2;",
        "ottla.scram.first.users=user_a=1 user_b=2;",
    ];
    assert_eq!(added(variables, &files).unwrap(), expected);
}

#[test]
fn a_mistake_is_named_without_the_secret() {
    let files = [
        ("/etc/blank", "KafkaServer { a.PlainLoginModule required user_a=my canary; };"),
        ("/etc/property", "KafkaServer { a.PlainLoginModule required user_a=\"${canary}\"; };"),
    ];
    for (variables, fault) in [
        ("", "set KAFKA_CLIENT_PASSWORDS: Ottla has no default passwords"),
        (
            "CLIENT_USERS=a,b CLIENT_PASSWORDS=canary",
            "has 2 entries, but KAFKA_CLIENT_PASSWORDS has 1",
        ),
        ("TLS_TYPE=P12", "takes JKS or PEM"),
        ("TLS_TYPE=JKS", "TLS needs kafka.keystore.jks"),
        ("SSL_KEY_CREDENTIALS=canary", "the file with the password is not in /etc/kafka/secrets"),
        ("OPTS=-Djava.security.auth.login.config=/etc/none", "KAFKA_OPTS: cannot read /etc/none"),
        (
            "OPTS=-Djava.security.auth.login.config=/etc/blank",
            "section KafkaServer: `=` is missing",
        ),
        (
            "OPTS=-Djava.security.auth.login.config=/etc/property",
            "user_a refers to a Java property",
        ),
    ] {
        let error = added(&format!("CFG_LISTENERS=SASL_SSL://:1 {variables}"), &files).unwrap_err();
        assert!(error.contains(fault) && !error.contains("canary"), "{error}");
    }
}

#[test]
fn a_variable_without_effect_is_named_beside_those_that_have_one() {
    let variables = [
        ("KAFKA_CFG_LISTENERS", "SASL_PLAINTEXT://:1"),
        ("KAFKA_CLIENT_USERS", "ann"),
        ("KAFKA_CLIENT_PASSWORDS", "word"),
        ("KAFKA_CONTROLLER_PASSWORD", "unused"),
        ("KAFKA_TLS_CLIENT_AUTH", "required"),
    ];
    let mut given = environment::parse(variables.map(|(name, value)| (name.into(), value.into())));
    let sim = Sim::new(1);
    let notes =
        add_settings(sim.node("node").disk(), &given.security, &mut given.settings).unwrap();
    let idle = "these variables change no setting of a listener: KAFKA_CONTROLLER_PASSWORD, KAFKA_TLS_CLIENT_AUTH";
    assert_eq!(notes[1..], [idle]);
}
