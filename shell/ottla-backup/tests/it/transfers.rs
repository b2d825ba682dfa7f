//! Transfers between accounts in transactions, while nodes, links, the store and the backup fail.

use std::sync::Arc;
use std::time::Duration;

use ottla_backup::{BackupProgress, BackupSchedule, PointChoice};
use ottla_client::offsets::{Committed, Committer};
use ottla_client::{
    Client, ConsumedOffsets, Lane, ProducerRecord, Target, TopicPartition, TransactionOptions,
    TransactionWriter,
};
use ottla_env::Env;
use ottla_env::sim::{SimEnv, StoreTrouble};
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use parking_lot::Mutex;

use crate::site::{Site, number, options, run};

/// The time of each commit that was acknowledged.
type Commits = Arc<Mutex<Vec<i64>>>;

/// Goal: no restore point has a part of a transaction, or lacks one that was committed well before it.
#[test]
fn every_point_restores_to_the_same_total_whatever_fails() {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first: u64 = number("OTTLA_FIRST_SEED", 0);
    let pauses = Arc::new(Mutex::new(Vec::new()));
    for seed in first..first + number("OTTLA_BACKUP_SEEDS", 2) {
        run(seed, 3, async |site| {
            if seed % 2 == 1 {
                use_older_transactions(site).await;
            }
            site.create("accounts", ACCOUNTS, &[]).await;
            // On a slow network the markers take long, and the brokers' delays of commits expire.
            site.sim.set_network_delay(Duration::from_millis(1), Duration::from_millis(25));
            let tellers = site.sim.node("tellers");
            let commits = Commits::default();
            for teller in 0..TELLERS {
                drop(tellers.spawn(
                    "teller",
                    transfer(site.client_on(&tellers), teller, Arc::clone(&commits)),
                ));
            }
            site.store.set_trouble(StoreTrouble { fails: 5, hangs: seed % 3 / 2, loses_answer: 5 });
            start_backup(site, &site.sim.node("b"), &pauses);
            for round in 0..4 {
                next_point(site).await;
                site.sim.sleep(Duration::from_millis(site.sim.random_below(1_500))).await;
                match (seed + round) % 4 {
                    0 => {
                        site.sim.kill("b");
                        start_backup(site, &site.sim.restart("b"), &pauses);
                    }
                    kind => disturb(site, kind).await,
                }
            }
            next_point(site).await;
            ["b", "tellers", "s0", "s1", "s2"].iter().for_each(|machine| site.sim.kill(machine));
            site.store.set_trouble(StoreTrouble::default());
            site.sim.set_network_delay(Duration::ZERO, Duration::from_millis(1));
            let commits = commits.lock().clone();
            check_points(site, seed, &commits).await;
        });
    }
    assert!(pauses.lock().iter().any(|pause| !pause.is_zero()), "no point needed a hold");
}

async fn disturb(site: &Site<'_>, kind: u64) {
    let sim = site.sim;
    let node = site.sim.random_below(3) as usize;
    let machine = site.machine(node);
    let others = [1, 2].map(|step| site.machine((node + step) % 3));
    match kind {
        1 => sim.kill(&machine),
        2 => sim.power_cut(&machine),
        // The backup still reaches the node, which still believes that it is the leader.
        _ => others.iter().for_each(|other| sim.cut(&machine, other)),
    }
    sim.sleep(Duration::from_millis(sim.random_below(if kind == 3 { 15_000 } else { 3_000 })))
        .await;
    match kind {
        1 | 2 => site.restart(node).await,
        _ => others.iter().for_each(|other| sim.heal(&machine, other)),
    }
}

async fn check_points(site: &Site<'_>, seed: u64, commits: &[i64]) {
    let vault = site.vault_on(&site.env);
    let verified = ottla_backup::verify(&vault, &BackupProgress::default()).await.unwrap();
    assert!(verified.whole.len() >= 5 && verified.faults.is_empty(), "seed {seed}: {verified:?}");
    let mut transfers = 0;
    for head in vault.heads().await.unwrap() {
        let head = head.unwrap();
        let name = format!("r{}-", head.number);
        let copy = site.restored(&name, 1, PointChoice::Number(head.number)).await;
        let records = copy.read("accounts").await;
        let at = format!("seed {seed}, point {}", head.number);
        assert_eq!(records.iter().map(number).sum::<i64>(), 0, "{at}");
        // Each teller (a transactional producer) commits the number of its last transfer in the same transaction as the transfer.
        for teller in 0..TELLERS {
            let own = records.iter().filter(|record| record.value.as_deref() == Some(&[teller]));
            let last = own.map(|record| number(record).abs()).max();
            let offsets =
                copy.admin().group_offsets(&format!("teller-{teller}").into()).await.unwrap();
            assert_eq!(offsets.values().map(|one| one.offset).next(), last, "{at}");
        }
        let earlier = commits.iter().filter(|ms| **ms < head.time_ms - 10_000).count();
        assert!(records.len() / 2 >= earlier.max(transfers), "{at}");
        transfers = records.len() / 2;
        site.sim.kill(&copy.machine(0));
    }
    assert!(transfers > 10, "seed {seed}: {transfers}");
}

fn start_backup(site: &Site<'_>, env: &SimEnv, pauses: &Arc<Mutex<Vec<Duration>>>) {
    let mut schedule = BackupSchedule::new(site.writer_on(env, options()));
    let pauses = Arc::clone(pauses);
    drop(env.spawn("backup", async move {
        let tell = |created: &ottla_backup::CreatedPoint| pauses.lock().push(created.pause);
        match schedule.run(Duration::from_millis(1_500), 1, &tell).await {}
    }));
}

async fn next_point(site: &Site<'_>) {
    let count = || site.store.objects().keys().filter(|name| name.starts_with("points/")).count();
    let before = count();
    while count() == before {
        site.sim.sleep(Duration::from_millis(100)).await;
    }
}

/// A record's key is its amount, which rises from transfer to transfer.
async fn transfer(client: Client<SimEnv>, teller: u8, commits: Commits) {
    let env = client.env().clone();
    let name = format!("teller-{teller}");
    let mut amount = 0;
    loop {
        let opened = TransactionWriter::open(client.clone(), TransactionOptions::new(&name)).await;
        let Ok(mut writer) = opened else { continue };
        while let Ok(transaction) = writer.begin().await {
            amount += 1;
            for amount in [amount, -amount] {
                let record =
                    ProducerRecord::new("accounts", vec![teller]).with_key(amount.to_string());
                let partition = Some((env.random_u64() % ACCOUNTS as u64) as i32);
                let _the_commit_fails_too =
                    transaction.send(ProducerRecord { partition, ..record }).await;
            }
            let offset =
                Committed { offset: amount, leader_epoch: -1, metadata: Default::default() };
            let offsets = [(TopicPartition::new("accounts", 0), offset)].into();
            let consumed =
                ConsumedOffsets { group: (&name).into(), committer: Committer::default(), offsets };
            if transaction.commit_offsets(&consumed).await.is_err() || amount % 5 == 0 {
                let _the_next_begin_repeats_it = transaction.abort().await;
            } else if transaction.commit().await.is_ok() {
                commits.lock().push(env.wall_ms());
            }
            env.sleep(Duration::from_millis(env.random_u64() % 100)).await;
        }
        env.sleep(Duration::from_millis(100)).await;
    }
}

async fn use_older_transactions(site: &Site<'_>) {
    let feature = "transaction.version".into();
    let update =
        FeatureUpdateKey { feature, max_version_level: 1, upgrade_type: 2, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    let answer =
        site.client().call(Target::Controller, Lane::default(), &request, Duration::ZERO).await;
    assert_eq!(answer.unwrap().error_code, 0);
}

const ACCOUNTS: i32 = 3;
const TELLERS: u8 = 4;
