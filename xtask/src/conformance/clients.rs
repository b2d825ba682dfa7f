//! The clients: how to install and run each of them.

use std::process::Command;

use crate::source;

/// A Kafka client and its program below `conformance/`.
pub(crate) struct ConformanceClient {
    /// Name on the command line and in the table.
    pub(crate) name: &'static str,
    /// Directory below `conformance/`.
    pub(crate) folder: &'static str,
    /// Command that installs the client; does nothing if it is installed.
    install: &'static str,
    /// Command that runs the program, in its directory.
    pub(crate) run: &'static str,
    /// Number of nodes that it needs.
    pub(crate) nodes: u16,
}

const PYTHON: &str = "test -x .venv/bin/python -a .venv/done -nt requirements.txt || \
    { python3 -m venv .venv && .venv/bin/pip install -q -r requirements.txt && touch .venv/done; }";
const JAVA: &str = "../../harness/fetch-kafka tools";
/// The install command of programs that reuse the clients of other entries. It only checks that those are installed.
const OTHER_CLIENTS: &str = "test -d kafkajs/node_modules/kafkajs -a -x python/.venv/bin/python -a -d java/target/libs \
    -a -x franz-go/franz-go || { echo 'run the clients kafkajs, kafka-python, franz-go and java first' >&2; false; }";

/// These programs take minutes, so they run only by name or with `--long`.
pub(crate) const LONG_ONLY: [&str; 2] = [CHURN, NEWEST_STREAMS];
const CHURN: &str = "churn";
const NEWEST_STREAMS: &str = "streams-4.4";

/// These programs start nodes of their own, so they can run beside the others.
pub(crate) const WITH_OWN_NODES: [&str; 5] = ["metrics", "acls", "logins", "tls", "schemas"];

/// Lets streams groups notice a killed application in seconds.
pub(crate) const SETTINGS: [&str; 2] =
    ["group.streams.min.session.timeout.ms=6000", "group.streams.min.heartbeat.interval.ms=500"];

/// All clients, in the order of the table.
pub(crate) const CLIENTS: [ConformanceClient; 21] = [
    ConformanceClient {
        name: "kafkajs",
        folder: "kafkajs",
        install: "test -d node_modules/kafkajs || npm ci --no-audit --no-fund --silent",
        run: "node run.js",
        nodes: 1,
    },
    ConformanceClient {
        name: "confluent-kafka",
        folder: "python",
        install: PYTHON,
        run: ".venv/bin/python confluent.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "kcat",
        folder: "kcat",
        install: "command -v kcat >/dev/null || \
            { apt-get update -qq && apt-get install -y -qq kcat >/dev/null; }",
        run: "./run.sh",
        nodes: 1,
    },
    ConformanceClient {
        name: "kafka-python",
        folder: "python",
        install: PYTHON,
        run: ".venv/bin/python kafka_python.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "aiokafka",
        folder: "python",
        install: PYTHON,
        run: ".venv/bin/python aio.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "franz-go",
        folder: "franz-go",
        install: "go build -o franz-go .",
        run: "./franz-go",
        nodes: 1,
    },
    ConformanceClient {
        name: "java",
        folder: "java",
        install: JAVA,
        run: "./run Conformance.java",
        nodes: 1,
    },
    ConformanceClient {
        name: "java-groups",
        folder: "java",
        install: JAVA,
        run: "./run ConsumerProtocol.java",
        nodes: 1,
    },
    ConformanceClient {
        name: "java-transactions",
        folder: "java",
        install: JAVA,
        run: "./run Transactions.java",
        nodes: 1,
    },
    ConformanceClient {
        name: CHURN,
        folder: ".",
        install: "test -x franz-go/franz-go -a -x python/.venv/bin/python -a -d java/target/libs || \
            { echo 'run the clients confluent-kafka, franz-go and java first' >&2; false; }",
        run: "python/.venv/bin/python churn.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "queues",
        folder: "queues",
        install: "test -x ../python/.venv/bin/python -a -d ../java/target/libs || \
            { echo 'run the clients confluent-kafka and java first' >&2; false; }",
        run: "./run",
        nodes: 1,
    },
    ConformanceClient {
        name: "kafka-streams",
        folder: "java",
        install: JAVA,
        run: "./run Streams.java classic streams",
        nodes: 1,
    },
    ConformanceClient {
        name: NEWEST_STREAMS,
        folder: "java",
        install: "../../harness/fetch-kafka streams 4.4.0",
        run: "java -cp '../../target/kafka-streams-4.4.0/libs/*' Streams.java streams 2>/dev/null",
        nodes: 1,
    },
    ConformanceClient {
        name: "kafka-connect",
        folder: "java",
        install: JAVA,
        run: "./run Connect.java",
        nodes: 1,
    },
    ConformanceClient {
        name: "metrics",
        folder: ".",
        install: OTHER_CLIENTS,
        run: "python/.venv/bin/python monitoring/values.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "acls",
        folder: ".",
        // This program installs nothing. It uses what the other clients have installed.
        install: "test -d kafkajs/node_modules/kafkajs -a -x python/.venv/bin/python -a -d java/target/libs || \
            { echo 'run the clients kafkajs, kafka-python and java first' >&2; false; }",
        run: "./acls.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "logins",
        folder: ".",
        install: OTHER_CLIENTS,
        run: "python/.venv/bin/python -m security clients logins tokens canaries",
        nodes: 1,
    },
    ConformanceClient {
        name: "tls",
        folder: ".",
        install: OTHER_CLIENTS,
        run: "python/.venv/bin/python -m security certificates && python/.venv/bin/python monitoring/renewal.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "schemas",
        folder: "schemas",
        install: "./install",
        run: ".venv/bin/python clients.py && .venv/bin/python broker.py && .venv/bin/python decoder.py && .venv/bin/python kills.py",
        nodes: 1,
    },
    ConformanceClient {
        name: "kafka-tools",
        folder: "java",
        install: JAVA,
        run: "KAFKA_LIBS=$PWD/target/libs ./tools.sh",
        nodes: 1,
    },
    ConformanceClient {
        name: "cluster-tools",
        folder: "java",
        install: JAVA,
        run: "KAFKA_LIBS=$PWD/target/libs ./cluster.sh",
        nodes: 3,
    },
];

impl ConformanceClient {
    pub(crate) fn install(&self) -> Result<(), String> {
        let output = Command::new("bash")
            .args(["-c", self.install])
            .current_dir(source::root().join("conformance").join(self.folder))
            .output()
            .map_err(|error| error.to_string())?;
        if output.status.success() {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&output.stderr);
        Err(format!("cannot install the client: {}", text.lines().last().unwrap_or("")))
    }
}
