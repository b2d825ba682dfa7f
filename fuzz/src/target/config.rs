//! Configuration files as users may write them, and the configuration built from them.

use ottla_config::{BrokerConfig, Layers, parse};

use crate::FuzzTarget;

/// The memory allowance for a typed configuration with all keys, and for the error texts.
const KEYS: usize = 1 << 20;

/// The first byte chooses between properties and TOML; the rest is the text.
pub const CONFIG: FuzzTarget =
    FuzzTarget { name: "config", constant: KEYS, run: config, seeds: texts };

fn config(data: &[u8]) {
    let [form, text @ ..] = data else { return };
    let Ok(text) = std::str::from_utf8(text) else { return };
    let name = if form % 2 == 0 { "server.properties" } else { "ottla.toml" };
    match parse::file(name, text) {
        Ok(settings) => {
            if let Err(errors) = BrokerConfig::build(Layers::new(settings)) {
                assert!(!errors.is_empty(), "a rejected configuration has an error");
            }
        }
        Err(errors) => {
            // A carriage return alone ends a line too.
            let lines = text.replace("\r\n", "\n").split(['\n', '\r']).count() + 1;
            for error in errors {
                assert!(error.line <= lines, "line {} of {lines}", error.line);
                assert!(!error.message.is_empty(), "an error has a text");
            }
        }
    }
}

fn texts() -> Vec<Vec<u8>> {
    let texts = [
        "\0log.dirs=/data\nnum.partitions = 3\nlisteners=PLAINTEXT://:9092\n# note\nssl.key: a\\\n b\n",
        "\x01num.partitions = 3\n[log]\nretention.ms = 5\ndirs = [\"/a\", \"/b\"]\n[ottla]\nflush = \"none\"\n",
        "\0log.retention.ms=-1\ngroup.max.size=5\nadvertised.listeners=PLAINTEXT://h:1\nmessage.max.bytes=1",
    ];
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
