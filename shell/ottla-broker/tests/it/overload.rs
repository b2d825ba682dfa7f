//! Tests that clients which wait, lag or stop reading stay within the budget, and delay nobody else. The time is simulated.

use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::messages::{DeleteTopicsRequest, FetchRequest, ProduceRequest};
use ottla_protocol::records::BatchOptions;

use crate::cluster::create_request;
use crate::fetch;
use crate::world::{Client, Node, Place, batch, on_sim, produce_request, request_frame};

const BUDGET: [(&str, &str); 1] = [("ottla.memory.budget", "16777216")];
const QUARTER: f64 = (4 << 20) as f64;
const REQUESTS: &str = "ottla_memory_bytes{purpose=\"requests\"}";
const RESPONSES: &str = "ottla_memory_bytes{purpose=\"responses\"}";

async fn start(place: &Place<SimEnv>, partitions: i32) -> Node<SimEnv> {
    let node = place.start(&BUDGET).await;
    let created = node.connect().await.call(7, &create_request("t", partitions, 1)).await;
    assert_eq!(created.topics[0].error_code, 0);
    node
}

async fn write(node: &Node<SimEnv>, topic: &str, partition: i32, bytes: usize) {
    let mut request = produce_request(topic, batch(BatchOptions::default(), &[&"x".repeat(bytes)]));
    request.topic_data[0].partition_data[0].index = partition;
    let response = node.connect().await.call(9, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

fn fetch_of(partitions: i32, partition_max_bytes: i32) -> FetchRequest {
    let mut request = fetch::request("t", 0);
    let first = request.topics[0].partitions[0].clone();
    let asked = |partition| FetchPartition { partition, partition_max_bytes, ..first.clone() };
    request.topics[0].partitions = (0..partitions).map(asked).collect();
    request
}

/// Clients that have each sent `request`, and read nothing.
async fn post_from(
    node: &Node<SimEnv>,
    count: usize,
    request: &FetchRequest,
) -> Vec<Client<SimEnv>> {
    let mut clients = Vec::new();
    for _ in 0..count {
        let mut client = node.connect().await;
        client.post(12, request).await;
        clients.push(client);
    }
    clients
}

/// Starts clients that each announce a request, send a part of it in two pieces, and then nothing.
async fn stall(node: &Node<SimEnv>, count: usize, announced_bytes: i32, sent_bytes: usize) {
    for _ in 0..count {
        let mut client = node.connect().await;
        let env = node.env.clone();
        node.env.spawn("stalled", async move {
            client.send(&[&announced_bytes.to_be_bytes()[..], &vec![0; sent_bytes]].concat()).await;
            env.sleep(Duration::from_millis(5)).await;
            client.send(&[0; 100]).await;
            std::future::pending::<()>().await;
        });
    }
}

async fn count_closed(clients: Vec<Client<SimEnv>>) -> usize {
    let mut closed = 0;
    for mut client in clients {
        closed += usize::from(client.frame().await.is_none());
    }
    closed
}

#[test]
fn waiting_fetches_delay_no_producer_and_all_get_the_next_record() {
    on_sim(async |place| {
        let node = start(&place, 150).await;
        node.create_topic("other", &[]).await;
        let request = FetchRequest { max_wait_ms: 600_000, ..fetch_of(150, 1000) };
        let waiting = post_from(&node, 100, &request).await;
        let began = node.env.now();
        for bytes in [10, 10_000, 900_000] {
            write(&node, "other", 0, bytes).await;
        }
        assert!(node.env.now().since(began) < Duration::from_secs(1));
        let held = node.metric("ottla_memory_bytes{purpose=\"waiting_requests\"}").await;
        assert!((QUARTER / 2.0..=QUARTER).contains(&held), "{held}");
        write(&node, "t", 149, 10).await;
        for mut consumer in waiting {
            let frame = consumer.frame().await.unwrap();
            assert!(frame.windows(10).any(|bytes| bytes == b"xxxxxxxxxx"));
        }
    });
}

#[test]
fn large_requests_that_fill_the_budget_and_stall_delay_no_small_one_and_are_closed() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        stall(&node, 40, 250_000, 60_000).await;
        node.env.sleep(Duration::from_millis(100)).await;
        assert!(node.metric(REQUESTS).await > QUARTER * 0.8);
        let began = node.env.now();
        write(&node, "t", 0, 1000).await;
        assert!(node.env.now().since(began) < Duration::from_secs(1));
        node.env.sleep(Duration::from_secs(11)).await;
        write(&node, "t", 0, 900_000).await;
        assert!(node.env.now().since(began) < Duration::from_secs(17));
    });
}

/// The uploads need more than twice the memory for requests, and some wait for it longer than a connection may be idle.
#[test]
fn slow_uploads_all_arrive_within_the_budget_and_delay_no_nearby_producer() {
    const UPLOADERS: usize = 20;
    on_sim(async |place| {
        let node = place.start(&[BUDGET[0], ("connections.max.idle.ms", "6000")]).await;
        node.create_topic("t", &[]).await;
        let records = batch(BatchOptions::default(), &[&"x".repeat(500_000)]);
        let frame = request_frame(9, 1, &produce_request("t", records));
        let (codes, mut answered) = tokio::sync::mpsc::channel(2 * UPLOADERS);
        for _ in 0..UPLOADERS {
            let mut far = node.connect().await;
            let frame = frame.clone();
            let codes = codes.clone();
            let env = node.env.clone();
            node.env.spawn("uploader", async move {
                for _ in 0..2 {
                    for piece in frame.chunks(5000) {
                        env.sleep(Duration::from_millis(100)).await;
                        far.send(piece).await;
                    }
                    let response = far.try_answer::<ProduceRequest>(9, 1).await;
                    let code =
                        response.map(|all| all.responses[0].partition_responses[0].error_code);
                    codes.try_send(code).unwrap();
                }
            });
        }
        drop(codes);
        for _ in 0..15 {
            node.env.sleep(Duration::from_secs(2)).await;
            let began = node.env.now();
            write(&node, "t", 0, 500_000).await;
            assert!(node.env.now().since(began) < Duration::from_secs(1));
            assert!(node.metric(REQUESTS).await <= QUARTER);
        }
        for _ in 0..2 * UPLOADERS {
            assert_eq!(answered.recv().await, Some(Some(0)));
        }
    });
}

#[test]
fn an_upload_that_waits_behind_stalled_ones_keeps_its_connection() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        stall(&node, 12, 1_000_000, 900_000).await;
        node.env.sleep(Duration::from_secs(1)).await;
        write(&node, "t", 0, 900_000).await;
    });
}

#[test]
fn stalled_uploads_that_announce_more_than_the_budget_delay_no_producer() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        stall(&node, 40, 100_000_000, 200_000).await;
        node.env.sleep(Duration::from_secs(1)).await;
        let began = node.env.now();
        write(&node, "t", 0, 400_000).await;
        assert!(node.env.now().since(began) < Duration::from_secs(1));
    });
}

#[test]
fn a_large_request_after_a_waiting_fetch_gets_no_memory_until_its_turn() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        let request = FetchRequest { max_wait_ms: 600_000, ..fetch_of(1, 1000) };
        let mut client = node.connect().await;
        client.post(12, &request).await;
        client.send(&[&900_000_i32.to_be_bytes()[..], &[0; 30_000]].concat()).await;
        node.env.sleep(Duration::from_secs(1)).await;
        client.send(&[0; 100]).await;
        node.env.sleep(Duration::from_secs(1)).await;
        assert!(node.metric(REQUESTS).await <= 65_536.0);
    });
}

#[test]
fn a_producer_that_waits_for_memory_behind_a_slow_disk_keeps_its_connection() {
    let sim = Sim::new(7);
    let env = sim.node("node");
    let place = Place { ip: env.ip(), env, folder: "/data".into() };
    sim.block_on(async {
        let node = start(&place, 1).await;
        let sync = Duration::from_secs(3);
        sim.disk("node").set_latency(sync, sync);
        let records = batch(BatchOptions::default(), &[&"x".repeat(900_000)]);
        let request = ProduceRequest { timeout_ms: 60_000, ..produce_request("t", records) };
        let (codes, mut answered) = tokio::sync::mpsc::channel(20);
        for _ in 0..20 {
            let mut producer = node.connect().await;
            let request = request.clone();
            let codes = codes.clone();
            node.env.spawn("producer", async move {
                let response = producer.call(9, &request).await;
                codes.try_send(response.responses[0].partition_responses[0].error_code).unwrap();
            });
        }
        drop(codes);
        node.env.sleep(Duration::from_secs(15)).await;
        sim.disk("node").set_latency(Duration::ZERO, Duration::from_millis(1));
        for _ in 0..20 {
            assert_eq!(answered.recv().await, Some(0));
        }
    });
}

#[test]
fn write_buffers_grow_with_the_budget_and_shrink_under_little_load() {
    const BUFFERS: &str = "ottla_memory_bytes{purpose=\"write_buffers\"}";
    const MIB: f64 = (1 << 20) as f64;
    on_sim(async |place| {
        let node = place.start(&[("ottla.memory.budget", "4294967296")]).await;
        node.create_topic("t", &[]).await;
        for _ in 0..60 {
            write(&node, "t", 0, 900_000).await;
        }
        assert!(node.metric(BUFFERS).await > 48.0 * MIB);
        for _ in 0..25 {
            node.env.sleep(Duration::from_secs(1)).await;
            write(&node, "t", 0, 10).await;
        }
        assert!(node.metric(BUFFERS).await <= 28.0 * MIB);
    });
}

#[test]
fn a_burst_that_was_held_back_for_the_disk_is_acknowledged_without_a_further_request() {
    let sim = Sim::new(7);
    let env = sim.node("node");
    let place = Place { ip: env.ip(), env, folder: "/data".into() };
    sim.block_on(async {
        let node = place.start(&[]).await;
        let created = node.connect().await.call(7, &create_request("t", 2, 1)).await;
        assert_eq!(created.topics[0].error_code, 0);
        let sync = Duration::from_millis(10);
        sim.disk("node").set_latency(sync, sync);
        let request = produce_request("t", batch(BatchOptions::default(), &[&"x".repeat(900_000)]));
        let mut producer = node.connect().await;
        for _ in 0..3 {
            // A large append is held back only beside small ones.
            write(&node, "t", 1, 10).await;
            let began = node.env.now();
            let mut ids = Vec::new();
            for _ in 0..3 {
                ids.push(producer.post(9, &request).await);
            }
            for id in ids {
                let response = producer.answer::<ProduceRequest>(9, id).await;
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
            }
            let waited = node.env.now().since(began);
            assert!(waited < 30 * sync, "{waited:?}");
        }
    });
}

#[test]
fn consumers_that_do_not_read_stay_within_their_allowance_and_keep_their_connections() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        for _ in 0..60 {
            write(&node, "t", 0, 15_000).await;
        }
        let busy = post_from(&node, 30, &fetch_of(1, 1 << 20)).await;
        node.env.sleep(Duration::from_secs(120)).await;
        let held = node.metric(RESPONSES).await;
        assert!((QUARTER / 4.0..=QUARTER).contains(&held), "{held}");
        assert_eq!(fetch::fetch_all(&node, "t").await.len(), 60);
        assert_eq!(count_closed(busy).await, 0);
        assert_eq!(node.metric(RESPONSES).await, 0.0);
    });
}

#[test]
fn beyond_the_allowance_only_as_many_unread_responses_are_dropped_as_exceed_it() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        // These fetches get the batch before any segment has it.
        let request = FetchRequest { max_wait_ms: 10_000, ..fetch_of(1, 1 << 20) };
        let busy = post_from(&node, 400, &request).await;
        write(&node, "t", 0, 100_000).await;
        node.env.sleep(Duration::from_secs(15)).await;
        let held = node.metric(RESPONSES).await;
        assert!((QUARTER * 0.9..=QUARTER).contains(&held), "{held}");
        assert!((1..400).contains(&count_closed(busy).await));
    });
}

#[test]
fn an_unread_response_does_not_keep_a_deleted_segment() {
    on_sim(async |place| {
        let node = start(&place, 1).await;
        write(&node, "t", 0, 250_000).await;
        node.create_topic("empty", &[]).await;
        node.broker.shutdown().await;
        let node = place.start(&BUDGET).await;
        let mut busy = post_from(&node, 3, &fetch_of(1, 1 << 20)).await;
        let waiting = FetchRequest { max_wait_ms: 600_000, ..fetch::request("empty", 0) };
        busy[0].post(12, &waiting).await;
        node.env.sleep(Duration::from_secs(60)).await;
        assert_eq!(count_closed(busy.split_off(2)).await, 0);
        let delete = DeleteTopicsRequest {
            topic_names: vec!["t".into()],
            timeout_ms: 5000,
            ..Default::default()
        };
        assert_eq!(node.connect().await.call(5, &delete).await.responses[0].error_code, 0);
        node.env.sleep(Duration::from_secs(120)).await;
        assert_eq!(count_closed(busy).await, 2);
    });
}

#[test]
fn a_batch_above_the_limit_of_its_partition_is_not_starved_by_a_backlog_in_others() {
    on_sim(async |place| {
        let node = start(&place, 3).await;
        for (partition, bytes) in [(0, 500), (1, 5000), (2, 500)] {
            write(&node, "t", partition, bytes).await;
        }
        let mut consumer = node.connect().await;
        // The consumer never advances, so the other partitions always have records.
        let mut request = FetchRequest { session_epoch: 0, ..fetch_of(3, 1000) };
        let mut served = Vec::new();
        for _ in 0..3 {
            let response = consumer.call(12, &request).await;
            request.session_id = response.session_id;
            request.session_epoch += 1;
            let partitions = response.responses[0].partitions.iter();
            let filled = partitions.filter(|one| !one.records.as_ref().unwrap().is_empty());
            served.push(Vec::from_iter(filled.map(|one| one.partition_index)));
        }
        assert_eq!(served, [vec![0, 2], vec![0, 2], vec![1, 2, 0]]);
    });
}
