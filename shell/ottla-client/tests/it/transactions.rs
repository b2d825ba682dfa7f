//! Tests the transactional producer: commits are atomic despite faults, in the protocols before and with KIP-890.

use std::time::Duration;

use ottla_client::{
    Admin, ClientOptions, CommitError, Consumer, ConsumerOptions, CoordinatorKind, GroupProtocol,
    Isolation, OffsetSpec, Producer, ProducerOptions, ProducerRecord, TransactionOptions,
    TransactionWriter,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::{ErrorCode, Str};

use crate::world::{World, value};

fn options(id: &'static str) -> TransactionOptions {
    TransactionOptions::new(id)
}

async fn writer(world: &World, options: TransactionOptions) -> TransactionWriter<SimEnv> {
    TransactionWriter::open(world.client(), options).await.unwrap()
}

fn record(topic: &'static str, partition: i32, value: &str) -> ProducerRecord {
    let value = value.to_owned();
    ProducerRecord { partition: Some(partition), ..ProducerRecord::new(topic, value) }
}

/// Sends a value to both partitions of topic `t`, and commits.
async fn write(writer: &mut TransactionWriter<SimEnv>, value: &str) -> Result<(), CommitError> {
    let transaction = writer.begin().await.unwrap();
    for partition in 0..2 {
        // An error is returned by the commit too.
        let _ = transaction.send(record("t", partition, value)).await;
    }
    transaction.commit().await
}

/// Runs a scenario with the newer and the older protocol.
fn in_both_protocols(seed: u64, nodes: usize, scenario: impl AsyncFn(&World, bool)) {
    for is_newer in [true, false] {
        World::run(seed, nodes, async |world| {
            if !is_newer {
                world.use_older_transactions().await;
            }
            world.create_topic("t", 2).await;
            scenario(world, is_newer).await;
        });
    }
}

/// Goal: consumers see committed transactions whole and in order, and nothing of those that were aborted or dropped.
#[test]
fn only_committed_transactions_are_read() {
    in_both_protocols(1, 1, async |world, _| {
        let mut writer = writer(world, options("w")).await;
        write(&mut writer, "a").await.unwrap();

        let aborted = writer.begin().await.unwrap();
        let delivery = aborted.send(record("t", 0, "aborted")).await.unwrap();
        delivery.await.unwrap();
        aborted.abort().await.unwrap();
        assert_eq!(writer.was_committed().await, Ok(false));

        let dropped = writer.begin().await.unwrap();
        dropped.send(record("t", 1, "dropped")).await.unwrap().await.unwrap();
        drop(dropped);
        write(&mut writer, "b").await.unwrap();
        assert_eq!(writer.was_committed().await, Ok(true));

        // Transactions without records.
        writer.begin().await.unwrap().commit().await.unwrap();
        writer.begin().await.unwrap().abort().await.unwrap();
        write(&mut writer, "c").await.unwrap();
        writer.close().await.unwrap();
        assert_eq!(world.committed("t").await, [["a", "b", "c"], ["a", "b", "c"]]);
    });
}

/// Goal: the first transaction of the newer protocol has another epoch than the last of the older one. Otherwise its records
/// could be appended before the older transaction's marker, and be committed with that transaction.
#[test]
fn a_writer_raises_its_epoch_when_the_protocol_is_upgraded() {
    World::run(6, 1, async |world| {
        world.use_older_transactions().await;
        world.create_topic("t", 2).await;
        let epoch = async || {
            let admin = Admin::new(world.client());
            admin.describe_transaction(&Str::from("w")).await.unwrap().producer_epoch
        };
        let mut writer = writer(world, options("w")).await;
        write(&mut writer, "a").await.unwrap();
        write(&mut writer, "b").await.unwrap();
        assert_eq!(epoch().await, 0);

        // The client learns of the upgrade when it connects.
        world.set_transaction_version(2).await;
        world.reset_connections();
        world.env.sleep(Duration::from_secs(1)).await;
        let upgraded = writer.begin().await.unwrap();
        assert_eq!(epoch().await, 1);
        upgraded.send(record("t", 0, "aborted")).await.unwrap().await.unwrap();
        upgraded.abort().await.unwrap();
        write(&mut writer, "c").await.unwrap();
        assert_eq!(epoch().await, 3, "each end raises the epoch, and nothing else does");
        assert_eq!(world.committed("t").await[0], ["a", "b", "c"]);
    });
}

/// Goal: a dropped transaction is aborted even if its writer begins no other one, long before its time-out.
#[test]
fn a_dropped_transaction_does_not_hold_up_consumers() {
    in_both_protocols(2, 1, async |world, _| {
        let mut writer = writer(world, options("w")).await;
        let dropped = writer.begin().await.unwrap();
        dropped.send(record("t", 0, "dropped")).await.unwrap().await.unwrap();
        drop(dropped);
        drop(writer);
        let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
        producer.send_and_wait(record("t", 0, "next")).await.unwrap();
        world.env.sleep(Duration::from_secs(2)).await;
        assert_eq!(world.committed("t").await[0], ["next"]);
    });
}

/// Goal: if a program ignores the error of one record, the commit fails, so the other records are not committed either.
#[test]
fn a_record_that_cannot_be_sent_fails_the_commit() {
    in_both_protocols(5, 1, async |world, _| {
        let mut writer = writer(world, options("w")).await;
        let transaction = writer.begin().await.unwrap();
        let _ = transaction.send(record("t", 0, "small")).await;
        let _ = transaction.send(record("t", 0, &"large".repeat(1 << 20))).await;
        let Err(CommitError::Aborted(error)) = transaction.commit().await else {
            panic!("a part of the transaction was committed");
        };
        assert_eq!(error.code(), Some(ErrorCode::MessageTooLarge));
        write(&mut writer, "next").await.unwrap();
        assert_eq!(world.committed("t").await[0], ["next"]);
    });
}

/// Goal: of two writers with one transactional id, only the newer one can write, and the older one is told why.
#[test]
fn a_newer_writer_fences_the_older_one() {
    in_both_protocols(3, 1, async |world, _| {
        let mut older = writer(world, options("w")).await;
        write(&mut older, "older").await.unwrap();
        let open = older.begin().await.unwrap();
        open.send(record("t", 0, "open")).await.unwrap().await.unwrap();
        let mut newer = writer(world, options("w")).await;
        let _ = open.send(record("t", 0, "late")).await.unwrap().await;
        let Err(CommitError::Fatal(error)) = open.commit().await else {
            panic!("a fenced writer cannot commit");
        };
        assert!(error.to_string().contains("another producer with the same transactional id"));
        assert_eq!(older.begin().await.err(), Some(error));
        write(&mut newer, "newer").await.unwrap();
        older.close().await.unwrap();
        assert_eq!(world.committed("t").await[0], ["older", "newer"]);
    });
}

/// Goal: the coordinator aborts a transaction after its time-out. With the newer protocol the writer goes on; with the
/// older one it cannot know whether another producer has fenced it.
#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    in_both_protocols(4, 1, async |world, is_newer| {
        let timeout = Duration::from_secs(5);
        let mut writer = writer(world, TransactionOptions { timeout, ..options("w") }).await;
        for is_idle in [true, false] {
            let slow = writer.begin().await.unwrap();
            slow.send(record("t", 0, "slow")).await.unwrap().await.unwrap();
            world.env.sleep(Duration::from_secs(30)).await;
            if !is_idle {
                assert!(slow.send(record("t", 0, "late")).await.unwrap().await.is_err());
            }
            match slow.commit().await {
                Err(CommitError::Aborted(_)) if is_newer => {}
                Err(CommitError::Fatal(_)) if !is_newer => return,
                other => panic!("{other:?}"),
            }
            write(&mut writer, "next").await.unwrap();
        }
        assert_eq!(world.committed("t").await, [["next", "next"], ["next", "next"]]);
    });
}

/// Goal: a commit whose response was lost is repeated, and finds the result. Method: all connections break at many different
/// moments.
#[test]
fn transactions_outlive_lost_connections() {
    for seed in 0..4 {
        in_both_protocols(10 + seed, 1, async |world, _| {
            const TRANSACTIONS: usize = 40;
            let breaking = async {
                loop {
                    let pause = 1 + world.sim.random_below(60);
                    world.sim.sleep(Duration::from_millis(pause)).await;
                    world.reset_connections();
                }
            };
            let writing = async {
                let mut writer = writer(world, options("w")).await;
                for number in 0..TRANSACTIONS {
                    write(&mut writer, &number.to_string()).await.unwrap();
                }
                writer.close().await.unwrap();
            };
            tokio::select! {
                biased;
                () = writing => {}
                () = breaking => {}
            }
            let all: Vec<String> = (0..TRANSACTIONS).map(|number| number.to_string()).collect();
            assert_eq!(world.committed("t").await, [all.clone(), all]);
        });
    }
}

/// Goal: if nobody answers a commit in time, the writer finds out later whether it took place. Method: either the request is
/// lost or its response.
#[test]
fn an_unknown_outcome_is_found_out() {
    for is_committed in [false, true] {
        in_both_protocols(20, 1, async |world, is_newer| {
            let limits = ClientOptions {
                api_timeout: Duration::from_secs(5),
                request_timeout: Duration::from_secs(2),
                connect_timeout: Duration::from_secs(2),
                ..ClientOptions::default()
            };
            let client = world.client_with(limits);
            let mut writer = TransactionWriter::open(client, options("w")).await.unwrap();
            write(&mut writer, "first").await.unwrap();
            let transaction = writer.begin().await.unwrap();
            for partition in 0..2 {
                let delivery = transaction.send(record("t", partition, "second")).await.unwrap();
                delivery.await.unwrap();
            }
            match is_committed {
                true => world.lose_answers(),
                false => world.set_reachable(false),
            }
            let outcome = transaction.commit().await;
            assert!(matches!(outcome, Err(CommitError::Unknown(_))), "{outcome:?}");
            world.reset_connections();
            world.set_reachable(true);
            assert_eq!(writer.was_committed().await, Ok(is_committed));
            if !is_newer {
                // With the older protocol, the writer requests a new epoch before the next transaction. If that response is
                // lost too, the writer still knows the outcome of the commit, and can continue later.
                world.lose_answers();
                assert!(writer.begin().await.is_err());
                world.reset_connections();
                world.set_reachable(true);
                assert_eq!(writer.was_committed().await, Ok(is_committed));
            }
            write(&mut writer, "third").await.unwrap();
            let expected: &[&str] = match is_committed {
                true => &["first", "second", "third"],
                false => &["first", "third"],
            };
            assert_eq!(world.committed("t").await, [expected, expected]);
        });
    }
}

/// Goal: each transaction is committed once, although the coordinator and the leaders die again and again.
#[test]
fn transactions_outlive_their_coordinators() {
    for seed in 30..32 {
        in_both_protocols(seed, 3, async |world, _| {
            const TRANSACTIONS: usize = 30;
            let client = world.client();
            let killing = async {
                loop {
                    world.sim.sleep(Duration::from_millis(500)).await;
                    let kind = CoordinatorKind::Transaction;
                    let victim = client.coordinator(kind, &Str::from("w")).await.unwrap();
                    world.kill(victim);
                    world.sim.sleep(Duration::from_secs(3)).await;
                    world.restart(victim).await;
                }
            };
            let writing = async {
                let mut writer = writer(world, options("w")).await;
                for number in 0..TRANSACTIONS {
                    let number = number.to_string();
                    while let Err(error) = write(&mut writer, &number).await {
                        assert!(!matches!(error, CommitError::Fatal(_)), "{number}: {error}");
                        if writer.was_committed().await.unwrap() {
                            break;
                        }
                    }
                    world.env.sleep(Duration::from_millis(200)).await;
                }
            };
            tokio::select! {
                biased;
                () = writing => {}
                () = killing => {}
            }
            let all: Vec<String> = (0..TRANSACTIONS).map(|number| number.to_string()).collect();
            assert_eq!(world.committed("t").await, [all.clone(), all], "seed {seed}");
        });
    }
}

/// Goal: a copy that is stopped and started again has each record once: offsets and copies are committed together. The
/// newer protocol is combined with a group of KIP-848.
#[test]
fn a_copier_copies_each_record_once() {
    in_both_protocols(40, 1, async |world, is_newer| {
        const RECORDS: usize = 60;
        world.create_topic("copy", 1).await;
        let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
        for number in 0..RECORDS {
            producer.send(record("t", 0, &number.to_string())).await.unwrap();
        }
        producer.flush().await;
        let mut copied = 0;
        for life in 0..RECORDS {
            let mut writer = writer(world, options("copier")).await;
            let consumer = ConsumerOptions {
                group: Some("copiers".into()),
                reset: Some(OffsetSpec::Earliest),
                isolation: Isolation::ReadCommitted,
                auto_commit: None,
                poll_records_max: 7,
                ..ConsumerOptions::default()
            };
            let protocol = match is_newer {
                true => GroupProtocol::Consumer { assignor: None },
                false => GroupProtocol::Classic,
            };
            let mut consumer = Consumer::new(world.client(), consumer).with_protocol(protocol);
            consumer.subscribe(["t".into()]).unwrap();
            // The second transaction of each run of the copier is left open, or aborted by the program.
            for round in 0..2 {
                let records = consumer.poll(Duration::from_secs(5)).await.unwrap();
                let transaction = writer.begin().await.unwrap();
                for one in &records {
                    transaction.send(record("copy", 0, &value(one))).await.unwrap();
                }
                let offsets = consumer.consumed_offsets().unwrap();
                transaction.commit_offsets(&offsets).await.unwrap();
                match (round, life % 2) {
                    (0, _) => {
                        transaction.commit().await.unwrap();
                        copied += records.len();
                    }
                    (_, 0) => std::mem::forget(transaction),
                    _ => {
                        transaction.abort().await.unwrap();
                        consumer.rewind();
                        let again = consumer.poll(Duration::from_secs(5)).await.unwrap();
                        assert_eq!(again, records);
                    }
                }
            }
            consumer.close().await.unwrap();
            if copied == RECORDS {
                break;
            }
        }
        let all: Vec<String> = (0..RECORDS).map(|number| number.to_string()).collect();
        assert_eq!(world.committed("copy").await, [all]);
    });
}

/// Goal: offsets of a member that the group has removed keep the transaction from being committed.
#[test]
fn offsets_of_a_removed_member_are_not_committed() {
    in_both_protocols(41, 1, async |world, _| {
        let mut writer = writer(world, options("copier")).await;
        let consumer = ConsumerOptions {
            group: Some("copiers".into()),
            reset: Some(OffsetSpec::Earliest),
            auto_commit: None,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(world.client(), consumer);
        consumer.subscribe(["t".into()]).unwrap();
        write(&mut writer, "source").await.unwrap();
        assert_eq!(consumer.poll(Duration::from_secs(5)).await.unwrap().len(), 2);
        let offsets = consumer.consumed_offsets().unwrap();
        consumer.close().await.unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.send(record("t", 0, "copy")).await.unwrap();
        let refused = transaction.commit_offsets(&offsets).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::UnknownMemberId));
        assert_eq!(transaction.commit().await, Err(CommitError::Aborted(refused)));
        write(&mut writer, "next").await.unwrap();
        assert_eq!(world.committed("t").await, [["source", "next"], ["source", "next"]]);
    });
}
