//! `ottla config`, and sources of settings.

use crate::node::{Folder, Node, finish, ottla};

#[test]
fn a_valid_file_passes() {
    let folder = Folder::new();
    let file = folder.file("server.properties", "num.partitions=3\n");
    let ended = finish(ottla(&folder).args(["config", "check", "--config", &file]));
    assert_eq!((ended.code, ended.out.as_str()), (Some(0), "a node would start\n"));
    let ended = finish(ottla(&folder).args(["config", "check", "-s", "num.partitons=3"]));
    assert_eq!(ended.code, Some(1), "{ended:?}");
}

#[test]
fn all_errors_are_reported_at_once() {
    let folder = Folder::new();
    let file =
        folder.file("a.properties", "num.partitions=x\nlog.segment.bytes=1\nnum.partitons=2\n");
    let ended = finish(ottla(&folder).args(["config", "check", "--config", &file]));
    assert_eq!(ended.code, Some(1));
    assert!(ended.out.contains("did you mean num.partitions?"), "{ended:?}");
    for expected in
        ["a.properties:1: Invalid value x", "a.properties:2: Invalid value 1", "errors: 2"]
    {
        assert!(ended.err.contains(expected), "{ended:?}");
    }
}

#[test]
fn a_key_is_explained_with_its_source() {
    let folder = Folder::new();
    let file = folder.file("a.toml", "[log.retention]\nhours = 5\n");
    let explain = |key: &str| finish(ottla(&folder).args(["config", "explain", key, "-c", &file]));
    let retention = explain("retention.ms");
    assert_eq!(retention.code, Some(0));
    assert!(retention.out.contains("value        18000000"), "{retention:?}");
    assert!(retention.out.contains("a.toml:2 (log.retention.hours)"), "{retention:?}");
    let unknown = explain("num.partitons");
    assert_eq!(
        (unknown.code, unknown.err.as_str()),
        (Some(5), "unknown configuration num.partitons; did you mean num.partitions?\n")
    );
}

#[test]
fn flags_win_over_the_environment_and_that_over_the_file() {
    let folder = Folder::new();
    let file = folder.file("server.properties", "num.partitions=1\n");
    let list = |variable: bool, flag: bool| {
        let mut command = ottla(&folder);
        command.args(["config", "list", "--changed", "-c", &file]);
        if variable {
            command.env("KAFKA_CFG_NUM_PARTITIONS", "2");
        }
        if flag {
            command.args(["--set", "num.partitions=3"]);
        }
        finish(&mut command).out
    };
    assert_eq!(list(false, false), "num.partitions  1\n");
    assert_eq!(list(true, false), "num.partitions  2\n");
    assert_eq!(list(true, true), "num.partitions  3\n");
}

#[test]
fn all_keys_are_listed() {
    let folder = Folder::new();
    let lines = |words: &[&str]| {
        let ended = finish(ottla(&folder).args(["config", "list"]).args(words));
        assert_eq!(ended.code, Some(0));
        ended.out.lines().count()
    };
    assert!(lines(&[]) > 340);
    assert!(lines(&["--topics"]) > 30);
    assert!(lines(&["--groups"]) > 20);
}

/// Goal: problems that are invisible in an editor are reported.
#[test]
fn unusual_encodings_and_quotation_marks_are_reported() {
    let folder = Folder::new();
    let path = folder.file("a.properties", "");
    std::fs::write(&path, b"broker.rack=Z\xfcrich\nlog.dirs=\"/data\"\n").unwrap();
    let ended = finish(ottla(&folder).args(["config", "check", "-c", &path]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.out.contains("a.properties is not UTF-8: it is read as ISO-8859-1"), "{ended:?}");
    let quoted =
        "a.properties:2: the quotation marks are part of the value of log.dirs; remove them";
    assert!(ended.out.contains(quoted), "{ended:?}");
}

#[test]
fn programs_get_json() {
    let folder = Folder::new();
    let file = folder.file("server.properties", "num.partitions=4\nssl.key.password=secret\n");
    let list = |output: &str| {
        let words = ["config", "list", "--changed", "-o", output, "-c", &file];
        finish(ottla(&folder).args(words)).out
    };
    let rows: Vec<serde_json::Value> = serde_json::from_str(&list("json")).unwrap();
    assert_eq!(rows.len(), 2);
    assert_eq!(rows[0]["key"], "num.partitions");
    assert_eq!((&rows[0]["value"], &rows[0]["default"]), (&"4".into(), &"1".into()));
    assert_eq!(rows[0]["source"], format!("{file}:1 (num.partitions)"));
    assert_eq!(
        (&rows[1]["value"], &rows[1]["sensitive"]),
        (&serde_json::Value::Null, &true.into())
    );
    let lines = list("jsonl");
    let lines = lines.lines().map(|line| serde_json::from_str(line).unwrap());
    assert_eq!(lines.collect::<Vec<serde_json::Value>>(), rows);
}

#[test]
fn a_variable_may_name_a_file() {
    let folder = Folder::new();
    let secret = folder.file("partitions", "7\n");
    let mut command = ottla(&folder);
    command.args(["config", "list", "--changed"]);
    let ended = finish(command.env("KAFKA_CFG_NUM_PARTITIONS_FILE", &secret));
    assert_eq!(ended.out, "num.partitions  7\n");
    let missing = finish(command.env("KAFKA_CFG_NUM_PARTITIONS_FILE", "/nowhere"));
    assert_eq!(missing.code, Some(1));
    assert!(
        missing.err.contains("KAFKA_CFG_NUM_PARTITIONS_FILE: cannot read /nowhere"),
        "{missing:?}"
    );
}

#[test]
fn the_version_is_printed_and_unknown_words_are_rejected() {
    let folder = Folder::new();
    let version = finish(ottla(&folder).arg("version"));
    assert_eq!(version.out, format!("ottla {}\n", env!("OWN_VERSION")));
    assert_eq!(finish(ottla(&folder).arg("--version")).out, version.out);
    assert_eq!(finish(ottla(&folder).arg("frobnicate")).code, Some(2));
    let bad_set = finish(ottla(&folder).args(["config", "check", "--set", "novalue"]));
    assert_eq!(bad_set.code, Some(1));
    assert!(bad_set.err.contains("\"novalue\" is not key=value"), "{bad_set:?}");
}

#[test]
fn a_key_that_cannot_change_at_run_time_asks_for_a_restart() {
    let folder = Folder::new();
    let node = Node::start(ottla(&folder).args(["server", "--listen", "127.0.0.1:0"]));
    let address = node.address.to_string();
    let set = |setting| finish(ottla(&folder).args(["config", "set", setting, "-b", &address]));
    let ended = set("num.partitions=3");
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.err.contains("num.partitions cannot change") && ended.err.contains("restart"));
    let ended = set("min.insync.replicas=0");
    assert!(ended.err.contains("cannot change the configuration of the brokers"), "{ended:?}");
}
