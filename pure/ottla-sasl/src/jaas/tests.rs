//! Tests of parsing and writing JAAS login configurations.

use super::*;

#[test]
fn a_module_has_users_and_a_login_of_its_own() {
    let text = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
        username="admin" password="a;d\"m" // the node's own login
        user_admin="a;d\"m" user_ann='b=c' user_bob=plain;"#;
    let module = module(text).unwrap();
    assert_eq!(module.class, "org.apache.kafka.common.security.plain.PlainLoginModule");
    assert_eq!(
        (module.option("username"), module.option("password")),
        (Some("admin"), Some("a;d\"m"))
    );
    assert_eq!(
        (module.password("ann"), module.password("bob"), module.password("eve")),
        (Some("b=c"), Some("plain"), None)
    );
    assert_eq!(module.users().count(), 3);
    assert!(!format!("{module:?}").contains("plain\""), "passwords are not shown");
}

#[test]
fn a_file_has_sections() {
    let text = "\u{feff}/* for brokers */\r\nKafkaServer {\r\n  a.ScramLoginModule required username=\"x\" password=\"y\";\r\n  \
        a.PlainLoginModule REQUIRED user_x=\"y\";\r\n};\r\nClient { a.DigestLoginModule required; };\r\n";
    let sections = sections(text).unwrap();
    let names: Vec<(&str, usize)> =
        sections.iter().map(|(name, modules)| (name.as_str(), modules.len())).collect();
    assert_eq!(names, [("KafkaServer", 2), ("Client", 1)]);
    assert_eq!(sections[0].1[1].password("x"), Some("y"));
}

#[test]
fn a_fault_is_named_without_the_secret() {
    for (text, fault) in [
        ("", "the name of a login module is missing"),
        (
            "a.Module required password=my secret;",
            "`=` is missing after a word that may belong to a password",
        ),
        ("a.Module username=\"secret\";", "`required` is missing after a.Module"),
        ("a.Module required username=\"secret\"", "`;` is missing at the end"),
        ("a.Module required username \"secret\";", "`=` is missing after username"),
        (
            "a.Module required username=;",
            "the value of username is missing; write it in double quotes",
        ),
        ("a.Module required username=\"secret;", "a closing \" is missing"),
        (
            "a.Module required; b.Module required;",
            "there is something after the first `;`; only one login module is allowed",
        ),
    ] {
        assert_eq!(module(text).unwrap_err(), fault, "{text}");
    }
}

proptest::proptest! {
    #[test]
    fn any_user_and_password_survive_the_text(user in ".*", password in r#"[a"'\\;= \n/*]*"#) {
        let mut written = LoginModule::new("Module");
        written.add_user(&user, &password);
        assert_eq!(module(&written.reveal()).unwrap(), written);
        assert_eq!(options(&written.reveal_options()).unwrap(), written);
    }
}
