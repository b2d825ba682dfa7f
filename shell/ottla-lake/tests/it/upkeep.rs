//! A table stays small without a person, and keeps what its readers need.

use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{SimStore, StoreTrouble};
use ottla_env::store::Store;
use ottla_iceberg::names;

use crate::world::{TableView, options, outcome, progress, run};

/// `OTTLA_LAKE_COMMITS` sets the number of commits, each of which stands for a minute.
#[test]
fn many_commits_keep_the_files_of_an_hour_and_cost_no_more_than_the_tenth() {
    let commits = std::env::var("OTTLA_LAKE_COMMITS").map_or(200, |text| text.parse().unwrap());
    run(1, 1, async |world, store| {
        let lake = world.lake(
            &store,
            ottla_lake::LakeOptions { commit_interval: Duration::from_secs(1), ..options(false) },
        );
        let load = async {
            let mut versions = Vec::new();
            let mut requests = Vec::new();
            world.until(|| progress(&lake).rows.is_some()).await;
            for commit in 0..commits {
                let calls = store.calls();
                world.write(1).await;
                world.env.sleep(Duration::from_secs(6)).await;
                world.pass_minutes(1);
                requests.push(store.calls() - calls);
                let table = TableView::of(&store);
                versions.push(table.version());
                // This reads the version of an hour ago.
                assert!(table.files(versions[usize::saturating_sub(commit, 54)]).len() <= 100);
            }
            // A round may have one more check of the hint.
            assert!(requests.iter().all(|count| *count <= requests[9] + 1), "{requests:?}");
            world.pass_minutes(62);
            world.env.sleep(Duration::from_secs(10)).await;
            let at_rest = store.objects();
            world.pass_minutes(600);
            world.env.sleep(Duration::from_secs(700)).await;
            assert!(store.objects() == at_rest);
            let table = TableView::of(&store);
            assert!(
                at_rest.len() <= table.files(table.version()).len() + 20,
                "{:?}",
                at_rest.keys()
            );
            lake.stop();
        };
        assert_eq!(tokio::join!(outcome(&lake), load).0.failure, None);
        assert_eq!(TableView::of(&store).keys(), world.written());
    });
}

#[test]
fn a_writer_with_a_fast_clock_deletes_nothing_early() {
    run(1, 1, async |world, store| {
        for _ in 0..14 {
            world.write(1).await;
            world.catch_up(&store).await;
            world.sim.jump_wall_clock("client", 86_400_000);
        }
        let table = TableView::of(&store);
        assert_eq!((1..=table.version()).map(|version| table.files(version).len()).max(), Some(10));
    });
}

#[test]
fn a_table_that_is_removed_under_its_writer_is_copied_again() {
    run(1, 1, async |world, store| {
        world.write(2).await;
        let lake = world.lake(&store, options(false));
        let removal = async {
            world.env.sleep(Duration::from_secs(3)).await;
            store.delete(&Vec::from_iter(store.objects().into_keys())).await.unwrap();
            world.write(1).await;
            world.until(|| progress(&lake).added_rows == 5).await;
            lake.stop();
        };
        tokio::join!(outcome(&lake), removal);
        assert_eq!(TableView::of(&store).keys(), world.written());
    });
}

#[test]
fn a_run_that_merges_also_deletes_and_each_run_notices_a_missing_file() {
    run(1, 1, async |world, store| {
        let probe = format!("t/{}", names::CLOCK_PROBE);
        store.put(&probe, "".into()).await.unwrap();
        for commit in 1..=10 {
            world.pass_minutes(if commit == 10 { 70 } else { 0 });
            world.write(1).await;
            world.catch_up(&store).await;
        }
        assert!(!store.objects().contains_key("t/metadata/v7.metadata.json"));
        assert!(!store.objects().contains_key(&probe));
        let merged = store.objects().into_keys().rfind(|name| name.ends_with(".parquet")).unwrap();
        store.delete(std::slice::from_ref(&merged)).await.unwrap();
        let [_, failure] = world.copy(&store).await.upkeep_failures;
        assert!(failure.unwrap().to_string().contains(&format!("{merged} is missing")));
    });
}

fn stored_bytes(store: &SimStore) -> usize {
    store.objects().values().map(|bytes| bytes.len()).sum()
}

#[test]
fn a_run_that_gives_up_in_a_full_store_removes_its_uploads() {
    run(1, 1, async |world, store| {
        world.write(1).await;
        world.catch_up(&store).await;
        let before = store.objects();
        // There is room for the next data file, but not for its manifest.
        store.set_capacity(stored_bytes(&store) + TableView::of(&store).files(1)[0].len() + 100);
        world.write(1).await;
        let failure = world.copy(&store).await.failure.unwrap().to_string();
        assert!(failure.contains("m0.avro: the store is full"), "{failure}");
        assert!(store.objects() == before);
    });
}

#[test]
fn a_store_that_is_full_of_old_versions_is_freed_when_they_expire() {
    run(1, 1, async |world, store| {
        let lake = world.lake(&store, options(false));
        let load = async {
            for rows in 1..=110 {
                world.write(1).await;
                world.until(|| progress(&lake).rows == Some(rows)).await;
            }
            world.env.sleep(Duration::from_secs(5)).await;
            let before = store.objects();
            store.set_capacity(stored_bytes(&store));
            world.write(1).await;
            world.env.sleep(Duration::from_secs(3200)).await;
            assert!(store.objects() == before);
            world.until(|| progress(&lake).rows == Some(111)).await;
            lake.stop();
        };
        assert_eq!(tokio::join!(outcome(&lake), load).0.failure, None);
        assert_eq!(TableView::of(&store).keys(), world.written());
    });
}

#[test]
fn a_new_run_frees_a_full_store_by_the_stores_clock_and_not_by_its_own() {
    run(1, 1, async |world, store| {
        for _ in 0..110 {
            world.write(1).await;
            world.catch_up(&store).await;
        }
        let before = store.objects();
        store.set_capacity(stored_bytes(&store));
        world.write(1).await;
        world.sim.jump_wall_clock("client", 86_400_000);
        assert!(world.copy(&store).await.failure.is_some() && store.objects() == before);
        world.pass_minutes(70);
        world.catch_up(&store).await;
        assert_eq!(TableView::of(&store).keys(), world.written());
    });
}

#[test]
fn an_outage_at_any_request_of_a_deletion_only_pauses_the_table() {
    let troubles = [
        StoreTrouble { fails: 100, ..StoreTrouble::default() },
        StoreTrouble { hangs: 100, ..StoreTrouble::default() },
    ];
    for (request, trouble) in (3..40).flat_map(|request| troubles.map(|trouble| (request, trouble)))
    {
        run(1, 1, async |world, store| {
            for minutes in [0, 0, 70] {
                world.write(1).await;
                world.catch_up(&store).await;
                world.pass_minutes(minutes);
            }
            world.write(1).await;
            let lake = world.lake(&store, options(true));
            let first_failing = store.calls() + request;
            let outage = async {
                while store.calls() < first_failing {
                    world.env.sleep(Duration::from_millis(1)).await;
                }
                store.set_trouble(trouble);
                world.env.sleep(Duration::from_secs(10)).await;
                assert!(progress(&lake).pause.is_some(), "request {request}, {trouble:?}");
                world.env.sleep(Duration::from_secs(80)).await;
                store.set_trouble(StoreTrouble::default());
                std::future::pending().await
            };
            tokio::select! {
                biased;
                table = outcome(&lake) => assert_eq!((table.failure, table.upkeep_failures), (None, [None, None])),
                () = outage => {}
            }
            assert!(!store.objects().contains_key("t/metadata/v1.metadata.json"));
            assert_eq!(TableView::of(&store).keys(), world.written());
        });
    }
}

#[test]
fn expired_manifests_that_were_deleted_without_a_marker_do_not_count_as_missing() {
    for suffix in ["list.avro", "m0.avro"] {
        run(1, 1, async |world, store| {
            for _ in 0..3 {
                world.write(1).await;
                world.catch_up(&store).await;
            }
            let expired = Vec::from_iter(store.objects().into_keys().filter(|name| {
                name.ends_with(suffix) && names::written_for(&name["t/".len()..]) < Some(3)
            }));
            assert_eq!(expired.len(), 2);
            store.delete(&expired).await.unwrap();
            for _ in 0..2 {
                world.pass_minutes(70);
                world.write(1).await;
                world.catch_up(&store).await;
            }
            assert!(!store.objects().contains_key("t/metadata/v2.metadata.json"));
            assert_eq!(TableView::of(&store).keys(), world.written());
        });
    }
}

#[test]
fn a_failed_deletion_hides_no_missing_file() {
    run(1, 1, async |world, store| {
        for _ in 0..3 {
            world.write(1).await;
            world.catch_up(&store).await;
        }
        let find = |version, suffix| {
            let mut all = store.objects().into_keys();
            all.find(|name| {
                name.ends_with(suffix) && names::written_for(&name["t/".len()..]) == Some(version)
            })
            .unwrap()
        };
        store.put(&find(2, "list.avro"), "damaged".into()).await.unwrap();
        store.delete(&[find(1, ".parquet")]).await.unwrap();
        world.pass_minutes(70);
        world.write(1).await;
        let [_, failure] = world.copy(&store).await.upkeep_failures;
        assert!(failure.unwrap().to_string().contains(".parquet is missing"));
    });
}

#[test]
fn an_idle_table_keeps_the_snapshot_of_its_last_rows_after_a_merge() {
    run(1, 1, async |world, store| {
        for _ in 0..10 {
            world.write(1).await;
            world.catch_up(&store).await;
        }
        for _ in 0..3 {
            world.pass_minutes(120);
            world.catch_up(&store).await;
        }
        let table = TableView::of(&store);
        assert_eq!(table.files(table.version()).len(), 1);
        assert_eq!(table.rows_of_snapshots(), [10, 10], "a stream names the first of them");
    });
}
