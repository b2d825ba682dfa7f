//! The mirror under faults: kills, network partitions and second instances.

use std::time::Duration;

use ottla_client::{
    NewTopic, Producer, ProducerOptions, ProducerRecord, TopicPartition, TransactionOptions,
    TransactionWriter,
};
use ottla_env::Env;
use ottla_mirror::{MirrorError, MirrorOptions};

use crate::site::{Site, all_topics, catch_up, choice, mirror, record, run, until};

#[test]
fn each_committed_record_arrives_once_whatever_fails() {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first: u64 = number("OTTLA_FIRST_SEED", 0);
    for seed in first..first + number("OTTLA_MIRROR_SEEDS", 2) {
        run(seed, 3, async |sim, source, target| {
            if seed % 2 == 1 {
                target.use_older_transactions().await;
            }
            source.create("t", 3, &[]).await;
            let mut running = mirror(&sim.node("m"), (source, target), all_topics());
            for round in 0..12 {
                transaction(source, round * 40, round % 3 != 1).await;
                source.write("t", 10_000 + round * 20..10_020 + round * 20).await;
                sim.sleep(Duration::from_millis(sim.random_below(150))).await;
                let node = sim.random_below(3) as usize;
                match round % 6 {
                    0 => sim.sleep(Duration::from_secs(6)).await,
                    1 | 2 => {
                        let site = if round % 6 == 1 { source } else { target };
                        sim.power_cut(&site.machine(node));
                        sim.sleep(Duration::from_millis(sim.random_below(4000))).await;
                        site.restart(node).await;
                    }
                    3 => {
                        sim.cut_one_way(&target.machine(node), "m");
                        sim.sleep(Duration::from_millis(500)).await;
                        sim.reset_connections(&target.machine(node), "m");
                        sim.heal(&target.machine(node), "m");
                    }
                    _ => {
                        sim.kill("m");
                        running = mirror(&sim.restart("m"), (source, target), all_topics());
                    }
                }
            }
            drop(running);
            let expected = source.kept("t").await;
            catch_up((source, target), all_topics()).await;
            assert_eq!(expected.values().flatten().count(), 8 * 40 + 12 * 20);
            assert!(target.kept("t").await == expected, "seed {seed}");
        });
    }
}

async fn transaction(source: &Site<'_>, first: i64, commits: bool) {
    let opened = TransactionWriter::open(source.client(), TransactionOptions::new("shop")).await;
    let mut writer = opened.unwrap();
    let transaction = writer.begin().await.unwrap();
    let mut deliveries = Vec::new();
    for number in first..first + 40 {
        deliveries.push(transaction.send(record("t", number)).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
    match commits {
        true => transaction.commit().await.unwrap(),
        false => transaction.abort().await.unwrap(),
    }
}

#[test]
fn an_instance_that_was_cut_off_yields_to_its_successor() {
    run(1, 1, async |sim, source, target| {
        source.create("t", 1, &[]).await;
        source.write("t", 0..10).await;
        let mut first = mirror(&sim.node("m1"), (source, target), all_topics());
        until(&source.env, &first, |all| all.records == 10).await;
        sim.cut("m1", "t0");
        source.write("t", 10..20).await;
        let second = mirror(&sim.node("m2"), (source, target), all_topics());
        until(&source.env, &second, |all| all.records == 10).await;
        sim.heal("m1", "t0");
        assert!(matches!(first.ended().await, Err(MirrorError::Replaced(_))));
        let ended = first.progress().summary(source.env.now());
        assert_eq!((ended.lag, ended.is_source_up, ended.is_target_up), (None, false, false));
        source.write("t", 20..30).await;
        until(&source.env, &second, |all| all.records == 20).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..30));
    });
}

#[test]
fn the_lag_and_the_losses_are_known_while_the_target_is_gone() {
    run(2, 1, async |sim, source, target| {
        source.create("t", 1, &[]).await;
        source.write("t", 0..10).await;
        let env = &source.env;
        let partition = TopicPartition::new("t", 0);
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(env, &running, |all| all.records == 10).await;
        sim.kill("t0");
        source.write("t", 10..100).await;
        until(env, &running, |all| !all.is_target_up && all.lag == Some(90)).await;
        source.admin().delete_records(&partition, 40).await.unwrap();
        until(env, &running, |all| all.lost == 30 && all.lag == Some(60)).await;
        sim.sleep(Duration::from_secs(300)).await;
        assert!(running.progress().summary(env.now()).behind >= Duration::from_secs(300));
        target.restart(0).await;
        until(env, &running, |all| all.records == 70 && all.lag == Some(0) && all.lost == 30).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter((0..10).chain(40..100)));

        // The source loses records while no mirror is running.
        drop(running);
        source.write("t", 100..110).await;
        source.admin().delete_records(&partition, 105).await.unwrap();
        let options = MirrorOptions { until_caught_up: true, ..all_topics() };
        let mut later = mirror(env, (source, target), options);
        assert!(matches!(later.ended().await, Err(MirrorError::Incomplete(_))));
        let all = later.progress().summary(env.now());
        assert_eq!((all.lost, all.records), (5, 5));
    });
}

#[test]
fn the_rate_limit_holds() {
    run(3, 1, async |sim, source, target| {
        source.create("t", 2, &[]).await;
        source.write("t", 0..800).await;
        let began = sim.now();
        let all =
            catch_up((source, target), MirrorOptions { bytes_per_second: 50_000, ..all_topics() })
                .await;
        let rate = all.bytes as f64 / sim.now().since(began).as_secs_f64();
        assert!((40_000.0..55_000.0).contains(&rate), "{rate}");
        assert_eq!(all.records, 800);
    });
}

#[test]
fn a_leader_that_is_out_of_reach_or_missing_shows_as_an_outage() {
    run(4, 3, async |sim, source, target| {
        let topic = NewTopic { assignments: vec![vec![3]], ..NewTopic::new("t") };
        source.admin().create_topic(&topic, false).await.unwrap();
        source.write("t", 0..10).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.records == 10).await;
        let stays_down = async || {
            sim.sleep(Duration::from_secs(60)).await;
            assert!(!running.progress().summary(source.env.now()).is_source_up);
        };
        sim.cut("m", "s2");
        source.write("t", 10..20).await;
        stays_down().await;
        sim.heal("m", "s2");
        until(&source.env, &running, |all| all.records == 20 && all.is_source_up).await;
        sim.kill("s2");
        stays_down().await;
    });
}

#[test]
fn a_mirror_with_an_end_waits_for_records_behind_an_open_transaction() {
    run(5, 1, async |sim, source, target| {
        source.write("t", 0..5).await;
        let client = source.client_on(&sim.node("p"));
        let mut writer =
            TransactionWriter::open(client, TransactionOptions::new("p")).await.unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.send(record("t", 99)).await.unwrap().await.unwrap();
        sim.cut("p", "s0");
        source.write("t", 5..10).await;
        catch_up((source, target), all_topics()).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..10));
    });
}

#[test]
fn records_behind_an_open_transaction_count_as_lag_and_become_a_problem() {
    run(6, 1, async |sim, source, target| {
        source.write("t", 0..5).await;
        let options = TransactionOptions {
            timeout: Duration::from_secs(600),
            ..TransactionOptions::new("p")
        };
        let mut writer = TransactionWriter::open(source.client(), options).await.unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.send(record("t", 99)).await.unwrap().await.unwrap();
        source.write("t", 5..10).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.lag == Some(6) && all.behind.as_secs() > 65).await;
        let problems = running.progress().problems(sim.now());
        assert_eq!(Vec::from_iter(problems.iter().map(|one| &one.place)), ["t-0 (offset 5)"]);
        transaction.commit().await.unwrap();
        until(&source.env, &running, |all| all.lag == Some(0)).await;
        assert_eq!(running.progress().problems(sim.now()), []);
    });
}

/// The clock is simulated, so the measured time is exact.
#[test]
fn open_transactions_do_not_delay_the_report_of_removed_copies() {
    run(8, 1, async |sim, source, target| {
        source.create("t", 12, &[("cleanup.policy", "compact,delete")]).await;
        let to = |partition: i32, number: i64| ProducerRecord {
            partition: Some(partition),
            ..record("t", number)
        };
        source.send((0..12).map(|partition| to(partition, 1)).collect()).await;
        let running = mirror(&sim.node("m"), (source, target), all_topics());
        until(&source.env, &running, |all| all.records == 12).await;
        let options = TransactionOptions {
            timeout: Duration::from_secs(600),
            ..TransactionOptions::new("p")
        };
        let mut writer = TransactionWriter::open(source.client(), options).await.unwrap();
        let transaction = writer.begin().await.unwrap();
        for partition in 0..12 {
            transaction.send(to(partition, 2)).await.unwrap().await.unwrap();
        }
        for partition in 0..12 {
            target.admin().delete_records(&TopicPartition::new("t", partition), 1).await.unwrap();
        }
        let began = sim.now();
        until(&source.env, &running, |all| all.blocked == 12).await;
        assert!(sim.now().since(began) < Duration::from_secs(40));
    });
}

#[test]
fn a_large_batch_is_committed_in_parts_and_a_kill_between_them_repeats_nothing() {
    run(7, 1, async |sim, source, target| {
        source.create("t", 1, &[]).await;
        let options = ProducerOptions {
            batch_bytes: 1 << 20,
            linger: Duration::from_secs(1),
            ..Default::default()
        };
        let producer = Producer::new(source.client(), options).unwrap();
        let mut last = None;
        for number in 0..300 {
            last = Some(producer.send(record("t", number)).await.unwrap());
        }
        last.unwrap().await.unwrap();
        let slow = MirrorOptions { bytes_per_second: 6000, ..all_topics() };
        let running = mirror(&sim.node("m"), (source, target), slow);
        until(&source.env, &running, |all| (50..100).contains(&all.records)).await;
        sim.kill("m");
        catch_up((source, target), all_topics()).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..300));
    });
}

#[test]
fn another_node_takes_over_when_the_owner_fails_or_stops() {
    run(8, 1, async |sim, source, target| {
        let env = &source.env;
        let of_node = |id: i32, topics| {
            let options =
                MirrorOptions { node_id: Some(id), topics: choice(topics), ..all_topics() };
            mirror(&sim.node(&format!("m{id}")), (source, target), options)
        };
        source.write("t", 0..10).await;
        let first = of_node(1, "t");
        until(env, &first, |all| all.records == 10).await;
        let second = of_node(2, "t");
        let rival = of_node(3, "other");
        source.write("t", 10..20).await;
        sim.sleep(Duration::from_secs(40)).await;
        let states = [&first, &second, &rival].map(|one| one.progress().summary(env.now()));
        let states = states.map(|all| (all.records, all.is_standby, all.blocked));
        assert_eq!(states, [(20, false, 0), (0, true, 0), (0, true, 1)]);
        sim.kill("m3");
        sim.cut("m1", "t0");
        source.write("t", 20..30).await;
        until(env, &second, |all| all.records == 10).await;
        sim.heal("m1", "t0");
        until(env, &first, |all| all.is_standby).await;
        second.stop();
        let stopped_at = sim.now();
        until(env, &first, |all| !all.is_standby).await;
        assert!(sim.now().since(stopped_at) < Duration::from_secs(5));
        source.write("t", 30..40).await;
        until(env, &first, |all| all.records == 30).await;
        assert_eq!(target.numbers("t").await, Vec::from_iter(0..40));
    });
}
