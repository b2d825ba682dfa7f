//! Formats and levels of the log.

use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::{ErrorCode, Str};
use serde_json::Value;

use super::{MonitoredNode, ON_FREE_PORTS};
use crate::node::{Folder, Node, finish, ottla};

const LOGGER: i8 = 8;
const APIS: &str = "kafka.server.KafkaApis";

/// Each change logs a line of the logger `APIS`, at the level in force before it.
#[test]
fn levels_change_while_the_node_runs() {
    let node = MonitoredNode::start("JSON");
    let set = |setting: &str| node.alter(&[(LOGGER, "1", setting)])[0];
    assert_eq!(
        ["root=info", "other=INFO", "root"].map(set),
        [ErrorCode::InvalidConfig, ErrorCode::InvalidConfig, ErrorCode::InvalidRequest]
    );
    for (setting, level) in
        [("root=WARN", "WARN"), (&format!("{APIS}=DEBUG"), "DEBUG"), (APIS, "WARN")]
    {
        assert_eq!(
            (set(setting), describe(&node, LOGGER, APIS).as_str()),
            (ErrorCode::None, level)
        );
    }
    let mixed = node.alter(&[(2, "absent", "retention.ms=1"), (LOGGER, "1", "root=ERROR")]);
    assert_eq!(mixed, [ErrorCode::UnknownTopicOrPartition, ErrorCode::None]);
    drop(node.node);
    let log = std::io::read_to_string(node.log).unwrap();
    let events = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let logged: Vec<_> = events
        .filter(|event| event["logger"] == APIS)
        .map(|event| event["message"].clone())
        .collect();
    let expected = ["root to WARN", &format!("{APIS} to its default")];
    assert_eq!(logged, expected.map(|end| format!("a client sets the log level of {end}")));
}

#[test]
fn no_text_forges_a_line() {
    const TEXT: &str = "a\nforged\r\u{1b}[2J\u{85}\u{2028}\"b";
    for format in ["text", "json"] {
        let folder = Folder::new();
        let mut command = ottla(&folder);
        command.args(ON_FREE_PORTS).env("OTTLA_LOG_FORMAT", format);
        let node = Node::start(command.arg(format!("-s{TEXT}=1")));
        node.signal("TERM");
        for log in [node.wait().err, finish(command.arg(format!("-snode.id={TEXT}"))).err] {
            assert!(log.contains("forged") && !log.contains("\nforged"), "{log}");
            assert!(!log.contains(['\r', '\u{1b}', '\u{85}', '\u{2028}']), "{log}");
            if format == "json" {
                let events: Vec<Value> = log.lines().map(|line| line.parse().unwrap()).collect();
                assert!(
                    events
                        .iter()
                        .any(|event| event["message"].as_str().unwrap().contains(&TEXT[2..]))
                );
            }
        }
    }
}

#[test]
fn the_version_that_kafbat_ui_reads_is_the_metadata_version() {
    assert_eq!(
        describe(&MonitoredNode::start("text"), 4, "inter.broker.protocol.version"),
        "4.4-IV2"
    );
}

fn describe(node: &MonitoredNode, resource_type: i8, key: &str) -> String {
    let configuration_keys = Some(vec![Str::copy_from(key)]);
    let resource = DescribeConfigsResource {
        resource_type,
        resource_name: "1".into(),
        configuration_keys,
        ..Default::default()
    };
    let response =
        node.call(&DescribeConfigsRequest { resources: vec![resource], ..Default::default() });
    response.results[0].configs[0].value.as_deref().unwrap().to_owned()
}
