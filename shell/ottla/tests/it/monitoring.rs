//! Metrics, health checks and the log of one node. `conformance/monitoring` has the checks of a cluster.

use std::io::{BufRead, BufReader, PipeReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{IncrementalAlterConfigsRequest, RequestHeader, ResponseHeader};
use ottla_protocol::{Decoder, Encoder, ErrorCode, Message, Request, Str};

use crate::node::{Folder, Node, WAIT_MAX, finish, ottla};

mod log;
mod stuck;
mod telemetry;

#[test]
fn the_reference_page_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
    let page = ottla_broker::metrics_reference();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == page, "run UPDATE=1 cargo test -p ottla");
}

#[test]
fn the_pages_count_what_clients_did_and_have_every_documented_name() {
    let node = MonitoredNode::start("text");
    node.run("topic create t -p 1");
    node.run("perf produce t -n 10");
    node.run("consume t --from beginning -n 10");
    node.run("group seek g --to 3 -t t");
    // A topic's counters survive changes to the topic.
    node.run("topic alter t -p 2");
    let page = node.get("/metrics") + &node.get("/metrics/cluster");
    let of_topic = |name: &str| {
        value(&page, &format!("kafka_server_brokertopicmetrics_{name}{{topic=\"t\"}}"))
    };
    let size = value(&page, r#"kafka_log_log_size{topic="t",partition="0"}"#);
    assert_eq!(
        ["messagesin_total", "messagesinpersec", "bytesin_total", "bytesout_total"].map(of_topic),
        [10.0, 10.0, size, size]
    );
    assert_eq!(value(&page, r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}"#), 7.0);
    assert_eq!(
        value(&page, r#"kafka_network_requestmetrics_totaltimems_count{request="CreateTopics"}"#),
        1.0
    );
    let reference = ottla_broker::metrics_reference();
    for name in reference.split('`').skip(3).step_by(2) {
        let pages = if name == "ottla_metrics_withheld_series" { 2 } else { 1 };
        assert_eq!(page.matches(&format!("# TYPE {name} ")).count(), pages, "{name}");
    }
    // Each series follows the help text of its own family.
    let mut family = "";
    let mut has_parts = false;
    for line in page.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["#", "HELP", name, _, ..] => family = name,
            ["#", "TYPE", _, kind] => has_parts = ["histogram", "summary"].contains(&kind),
            _ => {
                let name = line.split(['{', ' ']).next().unwrap();
                assert!(name == family || (has_parts && name.starts_with(family)), "{line}");
            }
        }
    }
    let small = node.get("/metrics?names=strimzi&partitions=false");
    assert_eq!(
        ["bytesin_total", "persec", "partition="].map(|word| small.contains(word)),
        [true, false, false]
    );
}

#[test]
fn bad_requests_get_a_status_and_silent_clients_lock_nobody_out() {
    let node = MonitoredNode::start("text");
    let _silent: Vec<_> = (0..100).map(|_| TcpStream::connect(&node.http).unwrap()).collect();
    let long = format!("GET / HTTP/1.1\r\nA: {}\r\n\r\n", "a".repeat(20_000));
    for (request, status) in [
        ("GET /readyz HTTP/1.0\r\n\r\n", "200"),
        ("GET /readyz?synced=true HTTP/1.0\r\n\r\n", "200"),
        ("GET /readyz?synced=yes HTTP/1.0\r\n\r\n", "400"),
        ("GET /other HTTP/1.1\r\n\r\n", "404"),
        ("GET /metrics?names=x HTTP/1.1\r\n\r\n", "400"),
        ("POST /metrics HTTP/1.1\r\n\r\nbody", "405"),
        ("\0\0\0\x0a\0\x12", "400"),
        (&long, "431"),
    ] {
        assert_eq!(&exchange(&node.http, request)[9..12], status, "{request}");
    }
    assert!(exchange(&node.http, "HEAD /metrics HTTP/1.1\r\n\r\n").ends_with("\r\n\r\n"));
    let asked = finish(ottla(&node.folder).arg("health").env("OTTLA_HTTP_LISTEN", &node.http));
    assert_eq!((asked.code, asked.out.as_str()), (Some(0), "ready\n"));
}

#[test]
fn a_node_that_waits_for_its_cluster_is_alive_but_not_ready() {
    let folder = Folder::new();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let voters = format!("-scontroller.quorum.voters=2@{}", silent.local_addr().unwrap());
    let (log, writer) = std::io::pipe().unwrap();
    let role = ["-sprocess.roles=broker", "-snode.id=1", "-scontroller.listener.names=CONTROLLER"];
    let mut child =
        ottla(&folder).args(ON_FREE_PORTS).args(role).arg(voters).stderr(writer).spawn().unwrap();
    let http = http_address(&mut BufReader::new(log));
    let ready = finish(ottla(&folder).args(["health", &http]));
    let alive = finish(ottla(&folder).args(["health", "--live", &http]));
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(
        (ready.code, ready.err.as_str(), alive.code),
        (Some(1), "error: the node is starting\n", Some(0))
    );
}

#[test]
fn only_a_configured_address_must_be_free() {
    let folder = Folder::new();
    let other = Folder::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for address in [&taken.local_addr().unwrap().to_string(), "9404"] {
        let ended =
            finish(ottla(&folder).args(&ON_FREE_PORTS[..2]).env("OTTLA_HTTP_LISTEN", address));
        assert!(ended.code == Some(1) && ended.err.contains("ottla.http.listen"), "{ended:?}");
    }
    // At most one of the two nodes gets the default HTTP port, and both must still start.
    let both = [&folder, &other].map(|folder| Node::start(ottla(folder).args(&ON_FREE_PORTS[..2])));
    assert_eq!(both.each_ref().map(|node| node.api_versions()[7]), [7, 7]);
}

const ON_FREE_PORTS: [&str; 3] = ["-ddata", "-l127.0.0.1:0", "-sottla.http.listen=127.0.0.1:0"];

/// A node with its HTTP address and its log.
struct MonitoredNode {
    node: Node,
    http: String,
    log: BufReader<PipeReader>,
    folder: Folder,
}

impl MonitoredNode {
    fn start(log_format: &str) -> Self {
        let folder = Folder::new();
        let (log, writer) = std::io::pipe().unwrap();
        let node = Node::start_with_log(
            ottla(&folder).args(ON_FREE_PORTS).env("OTTLA_LOG_FORMAT", log_format),
            writer.into(),
        );
        let mut log = BufReader::new(log);
        Self { node, http: http_address(&mut log), log, folder }
    }

    fn run(&self, words: &str) {
        let ended = finish(
            ottla(&self.folder).args(words.split(' ')).arg(format!("-b{}", self.node.address)),
        );
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    fn get(&self, path: &str) -> String {
        let response = exchange(&self.http, &format!("GET {path} HTTP/1.0\r\n\r\n"));
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// Sends a request in its oldest version.
    fn call<R: Request>(&self, request: &R) -> R::Response {
        let mut encoder = Encoder::new();
        let version = *R::VERSIONS.start();
        let header = RequestHeader {
            request_api_key: R::KEY.code(),
            request_api_version: version,
            client_id: Some("c".into()),
            ..Default::default()
        };
        header.encode(&mut encoder, R::KEY.request_header_version(version)).unwrap();
        request.encode(&mut encoder, version).unwrap();
        let mut length = u32::try_from(encoder.len()).unwrap().to_be_bytes();
        let mut stream = TcpStream::connect(self.node.address).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream.write_all(&[&length[..], &encoder.into_bytes()].concat()).unwrap();
        stream.read_exact(&mut length).unwrap();
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut answer).unwrap();
        let mut decoder = Decoder::new(answer.into());
        ResponseHeader::decode(&mut decoder, R::KEY.response_header_version(version)).unwrap();
        Message::decode(&mut decoder, version).unwrap()
    }

    /// Each change has a resource's type and name, and `key=value` to set or `key` to delete.
    fn alter(&self, changes: &[(i8, &str, &str)]) -> Vec<ErrorCode> {
        let resources = changes.iter().map(|&(resource_type, name, setting)| {
            let mut words = setting.splitn(2, '=').map(Str::copy_from);
            let key = words.next().unwrap();
            let value = words.next();
            let change = AlterableConfig {
                name: key,
                config_operation: value.is_none().into(),
                value,
                ..Default::default()
            };
            AlterConfigsResource {
                resource_type,
                resource_name: Str::copy_from(name),
                configs: vec![change],
                ..Default::default()
            }
        });
        let response = self.call(&IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        });
        response
            .responses
            .iter()
            .map(|one| ErrorCode::from_code_or_unknown(one.error_code))
            .collect()
    }
}

fn http_address(log: &mut impl BufRead) -> String {
    let line = log.lines().map(Result::unwrap).find(|line| line.contains("http://")).unwrap();
    line.split_once("http://").unwrap().1.trim_end_matches(['"', '}']).to_owned()
}

fn exchange(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    std::io::read_to_string(stream).unwrap()
}

fn value(page: &str, series: &str) -> f64 {
    page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok()).expect(series)
}
