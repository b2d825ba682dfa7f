//! Tests `flush.messages` and `flush.ms` with `flush=none`, beside a topic that has neither.

use ottla_log::{Appended, LogConfig};

use super::*;

fn scenario(flush: FlushMode, policy: LogConfig) -> (Scenario, Arc<PartitionLog<SimEnv>>) {
    let mut at = Scenario::new(21, flush, IN_SEGMENTS);
    at.create(&id("logs", 2, 0));
    let orders = at.dir().create_partition(&id("orders", 1, 0), policy).unwrap();
    (at, orders)
}

fn append(log: &Arc<PartitionLog<SimEnv>>, number: u8) -> Appended {
    log.append(batch(&[&[number; 500]], 100), &AppendOptions::client(0, 1_000_000)).unwrap()
}

/// Appends records, and cuts the power after each effect. A record must survive from the moment at which `settle` returns.
fn assert_survive(policy: LogConfig, settle: impl Fn(&Scenario, Appended)) {
    let (mut at, orders) = scenario(FlushMode::None, policy);
    let mut promised_at = Vec::new();
    for number in 0..24 {
        at.append(&id("logs", 2, 0), 0, batch(&[&[number; 300]], 100));
        settle(&at, append(&orders, number));
        promised_at.push(at.script.recording.len());
        if number % 8 == 3 {
            at.pass(1500);
        }
    }
    let written = values(&orders);
    for prefix in 0..=at.script.recording.len() {
        let promised = promised_at.partition_point(|effects| *effects <= prefix);
        for plan in [LossPlan::lose_all(), LossPlan::seeded(prefix as u64).in_flight()] {
            let disk = at.script.recording.state_at(prefix, &plan);
            let (_sim, dir) = open(disk, &at.script.options).unwrap();
            let log = dir.partition(orders.id().topic_id, 0);
            let found = log.map(|log| values(&log)).unwrap_or_default();
            assert!(found.starts_with(&written[..promised]), "effect {prefix}, {plan:?}");
        }
    }
}

#[test]
fn a_record_survives_a_power_cut_once_the_sync_of_flush_messages_has_ended() {
    assert_survive(LogConfig { flush_messages: 1, ..config() }, |at, appended| {
        at.sim.block_on(at.dir().wait_synced(appended.sync_round)).unwrap();
    });
}

#[test]
fn a_record_survives_a_power_cut_after_flush_ms() {
    assert_survive(LogConfig { flush_ms: 20, ..config() }, |at, appended| {
        assert_eq!(appended.sync_round, 0);
        at.pass(60);
    });
}

#[test]
fn only_every_third_record_waits_and_none_with_the_default_flush() {
    for (flush, expected) in [(FlushMode::None, [0, 0, 1, 0, 0, 2]), (FlushMode::Wal, [0; 6])] {
        let (at, orders) = scenario(flush, LogConfig { flush_messages: 3, ..config() });
        let rounds = [0; 6].map(|number| {
            at.pass(50);
            append(&orders, number).sync_round
        });
        assert_eq!(rounds, expected);
    }
}

#[test]
fn a_sync_delays_the_consumers_and_retries_of_its_partition_and_no_other() {
    let (at, orders) = scenario(FlushMode::None, LogConfig { flush_messages: 1, ..config() });
    let latency = std::time::Duration::from_millis(5);
    at.sim.disk("n").set_latency(latency, latency);
    let logs = at.partition(&id("logs", 2, 0));
    let send = || orders.append(producer_batch(7, 0, false), &AppendOptions::client(0, 5)).unwrap();
    let round = send().sync_round;
    let other = append(&logs, 0);
    at.sim.block_on(at.dir().wait_durable(other.lsn)).unwrap();
    assert_eq!((send().sync_round, other.sync_round), (round, 0));
    let committed = || [&orders, &logs].map(|log| log.offsets().high_watermark);
    assert_eq!(committed(), [0, 1]);
    at.sim.block_on(at.dir().wait_synced(round)).unwrap();
    assert_eq!(committed(), [1, 1]);
}
