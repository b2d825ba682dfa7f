//! Config providers. Where a placeholder has a value, it is the one that Apache Kafka 4.4.0 gives it. Where Kafka leaves
//! the placeholder as text, Ottla fails.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ottla_config::alter::check_broker;
use ottla_config::explain::explain;
use ottla_config::providers::{NO_USERS, Outside, Providers, java_property, look_up_dynamic};
use ottla_config::resolve::{Overrides, broker_key, broker_keys};
use ottla_config::{BrokerConfig, Layers, Setting, remarks, without_url_secrets};

static OUTSIDE: Outside = Outside {
    variable: |name| match name {
        "WORD" => Some("canary".into()),
        "NESTED" => Some("${env:WORD}".into()),
        "SEVEN" => Some("7".into()),
        "LARGE" => Some("x".repeat(9 << 20)),
        _ => None,
    },
    file: |path| match path.to_str().unwrap() {
        "/safe/file" | "/safer/file" => Ok(b"# users\r\nann = canary\r\n".to_vec()),
        "/safe/word" => Ok(b"canary\n".to_vec()),
        _ => Err(ErrorKind::NotFound.into()),
    },
    real_path: |path| {
        Ok(if path == Path::new("/safe/link") { PathBuf::from("/safer/file") } else { path.into() })
    },
    matches: |pattern, name| Ok(pattern == name),
};

const DECLARED: &str = "config.providers=env,file,dir,classless,own
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.own.class=com.example.Vault
";

fn pairs(text: &str) -> Overrides {
    let pairs = text.lines().map(|line| line.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn node(text: &str) -> Result<Layers, String> {
    let mut settings = ottla_config::parse::file("f", &format!("{DECLARED}{text}")).unwrap();
    let given = Layers::new(settings.clone());
    let provided = Providers::of_node(&OUTSIDE, &given).resolve_node(&mut settings);
    let provided = provided.map_err(|errors| errors.join("\n"))?;
    Ok(Layers::new(settings).with_provided(provided).with_outside(&OUTSIDE))
}

#[test]
fn placeholders_get_their_values() {
    for (more, written, value) in [
        ("", "${env:WORD}", "canary"),
        ("", "$${env::WORD}é${env:SEVEN}}", "$canaryé7}"),
        ("", "${env:NESTED}", "${env:WORD}"),
        ("", "${file:/safe/file:ann}", "canary"),
        ("", "a=\"${dir:/safe:word}\"", "a=\"canary\""),
        ("", "pa${ss", "pa${ss"),
        ("", "k${7#:q}z${env:SEVEN}", "k${7#:q}z7"),
        ("config.providers.env.param.allowlist.pattern=WORD", "${env:WORD}", "canary"),
        ("config.providers.file.param.allowed.paths=/a, /safe", "${file:/safe/file:ann}", "canary"),
        ("config.providers.file.param.allowed.paths=", "${file:/safe/file:ann}", "canary"),
    ] {
        let layers = node(&format!("{more}\nssl.key.password={written}")).unwrap();
        assert_eq!(layers.set_value("ssl.key.password"), Some(value));
        assert_eq!(remarks(&layers), []);
    }
}

#[test]
fn a_placeholder_without_a_value_is_an_error() {
    let paths = "config.providers.file.param.allowed.paths=/safe\nconfig.providers.dir.param.allowed.paths=/other";
    for (more, written, fault) in [
        ("", "${env:NONE}", "the variable is not set"),
        ("", "${env:a:WORD}", "write ${env:NAME}"),
        ("", "${file:/safe/file:bob}", "no such key"),
        ("", "${file:/none:ann}", "not found"),
        ("", "${file:ann}", "write ${file:PATH:KEY}"),
        ("", "${dir:/safe:../safer/file}", "name of a file in the directory"),
        ("", "${canary:canary}", "not in config.providers"),
        ("", "${a\" b=\"${env:WORD}", "not in config.providers"),
        ("", "${ env:WORD}", "not in config.providers"),
        ("", "${canary}", "nothing replaces ${NAME}"),
        ("", "${classless:a}", "set config.providers.classless.class"),
        ("", "${own:a}", "cannot load the Java class com.example.Vault"),
        ("", "${env:LARGE}${env:LARGE}", "more than 16 MiB"),
        ("config.providers.env.param.allowlist.pattern=W", "${env:WORD}", "does not allow"),
        (paths, "${file:/safer/file:ann}", "allowed.paths"),
        (paths, "${file:/safe/link:ann}", "allowed.paths"),
        (paths, "${dir:/safe:word}", "allowed.paths"),
    ] {
        let error = node(&format!("ssl.key.password=canary{written}\n{more}")).unwrap_err();
        assert!(error.starts_with("f:6: ssl.key.password: "), "{error}");
        assert!(error.contains(fault) && !error.contains("canary"), "{error}");
    }
    let unused = "plugin.key=${own:a}\nnum.partitions=${env:NONE}\nnum.partitions=2";
    assert_eq!(node(unused).unwrap().set_value("num.partitions"), Some("2"));
}

#[test]
fn a_client_needs_only_its_own_keys() {
    let resolved = |text: &str| {
        let mut settings = pairs(&format!("{DECLARED}{text}"));
        let all = settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        Providers::new(&OUTSIDE, all)
            .resolve_client(&mut settings)
            .map(|()| settings["linger.ms"].clone())
    };
    assert_eq!(resolved("linger.ms=${env:SEVEN}\nplugin=${own:a}").unwrap(), "7");
    assert!(
        resolved("security.protocol=${env:NONE}").unwrap_err().starts_with("security.protocol: ")
    );
}

#[test]
fn provided_text_is_neither_described_nor_repeated_by_errors() {
    let layers = node("sasl.oauthbearer.scope=a ${env:WORD}\nnum.partitions=${env:SEVEN}\nsasl.oauthbearer.jwks.endpoint.url=https://u:canary@h/k").unwrap();
    assert!(!format!("{:?}", broker_keys(&layers)).contains("canary"));
    for (key, shown) in [
        ("sasl.oauthbearer.scope", "a ${env:WORD}"),
        ("listener.name.a.sasl.oauthbearer.scope", "a ${env:WORD}"),
        ("num.partitions", "7"),
        ("sasl.oauthbearer.jwks.endpoint.url", "https://[hidden]@h/k"),
    ] {
        assert_eq!(broker_key(&layers, key).value.unwrap(), shown);
        assert_eq!(explain(key, &layers).unwrap().value.unwrap(), shown);
    }
    for key in ["num.partitions", "log.cleanup.policy", "authorizer.class.name"] {
        let errors =
            BrokerConfig::build(node(&format!("{key}=${{env:WORD}}")).unwrap()).unwrap_err();
        assert_eq!(errors[0].message, format!("{key}: the value of ${{env:WORD}} is invalid"));
    }
}

#[test]
fn urls_lose_their_secrets() {
    for (text, shown) in [
        ("at https://u:p/a@ss@h:1/k now", "at https://[hidden]@h:1/k now"),
        ("https://h/k?secret=s\nnext", "https://h/k?[hidden]\nnext"),
        ("https://h/k?user=a@b&secret=s next", "https://[hidden] next"),
        ("A://h:1,B://[::1]:2 1@h:3 why?", "A://h:1,B://[::1]:2 1@h:3 why?"),
    ] {
        assert_eq!(without_url_secrets(text), shown);
    }
}

#[test]
fn a_dynamic_key_without_a_valid_value_keeps_its_last_one() {
    let before = node("").unwrap().with_dynamic(pairs("num.io.threads=3"), BTreeMap::new());
    let own = pairs(
        "num.io.threads=${env:NONE}\nssl.protocol=${env:WORD}\nlog.cleanup.policy=${env:WORD}",
    );
    let all = pairs("log.retention.ms=${env:SEVEN}");
    assert_eq!(check_broker(&BrokerConfig::defaults(), true, &all, &all), Ok(()));
    let found = look_up_dynamic(&before, own, all);
    assert_eq!(found.broker, pairs("num.io.threads=3\nssl.protocol=canary"));
    assert_eq!(found.default, pairs("log.retention.ms=7"));
    let faulty: Vec<&str> = found.faults.iter().map(|(key, _)| key.as_str()).collect();
    assert_eq!(faulty, ["log.cleanup.policy", "num.io.threads"]);
    let described = broker_keys(&found.layers.with_dynamic(found.broker, found.default));
    assert!(!format!("{described:?} {:?}", found.faults).contains("canary"));
}

#[test]
fn a_client_cannot_replace_the_providers_of_a_node() {
    let dynamic = || pairs(&format!("{DECLARED}num.io.threads=${{env:SEVEN}}"));
    let faults = |layers: &Layers| look_up_dynamic(layers, dynamic(), BTreeMap::new()).faults.len();
    assert_eq!(faults(&node("config.providers.env.param.allowlist.pattern=WORD").unwrap()), 1);
    assert_eq!(faults(&Layers::new([Setting::flag("node.id", "1")]).with_outside(&OUTSIDE)), 0);
    assert_eq!(faults(&Layers::default()), 1);
    static CLOSED: Outside = Outside {
        variable: |name| {
            Some(
                if name == "SEVEN" {
                    "7"
                } else {
                    "-Dorg.apache.kafka.automatic.config.providers=none"
                }
                .into(),
            )
        },
        ..OUTSIDE
    };
    assert_eq!(faults(&Layers::default().with_outside(&CLOSED)), 1);
}

#[test]
fn the_last_java_property_counts() {
    let found =
        ["a", "ab", "c", "d"].map(|name| java_property("-Da=1 -Dab=x=y\n-Da=2 -Dc -Xd=1", name));
    assert_eq!(found, [Some("2"), Some("x=y"), Some(""), None]);
}

#[test]
fn the_users_of_the_start_never_replace_dynamic_ones() {
    const KEY: &str = "listener.name.a.plain.sasl.jaas.config";
    let users =
        |word: &str| pairs(&format!("{KEY}=a.PlainLoginModule required user_a=\"{word}\";"));
    let at_start = |stored| look_up_dynamic(&node("").unwrap(), stored, BTreeMap::new()).broker;
    // Earlier releases have stored passwords that look like placeholders. They must stay unchanged.
    for word in ["x${y}z", "k${7#:q}z"] {
        assert_eq!(at_start(users(word)), users(word));
    }
    assert_eq!(at_start(users("${env:NONE}"))[KEY], NO_USERS);
    let new = users("${WORD}");
    let refusal = check_broker(&BrokerConfig::defaults(), false, &new, &new).unwrap_err();
    assert!(refusal.message().contains("nothing replaces ${NAME}"), "{refusal:?}");
}
