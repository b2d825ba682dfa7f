//! Each record is one row, through kills, lost answers, sleeping writers and new leaders. `OTTLA_LAKE_SEEDS` sets the number of seeds.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{SimStore, StoreTrouble};
use ottla_env::store::Store;

use crate::world::{TableView, World, options, outcome, progress, run};

fn seeds(usual: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("OTTLA_FIRST_SEED").unwrap_or(0);
    first..first + number("OTTLA_LAKE_SEEDS").unwrap_or(usual)
}

/// Runs a writer until the store has got so many calls. Returns false if it has ended before.
async fn run_until_call(writer: &mut (impl Future + Unpin), store: &SimStore, calls: u64) -> bool {
    poll_fn(|context| {
        if store.calls() < calls && std::pin::Pin::new(&mut *writer).poll(context).is_ready() {
            return Poll::Ready(false);
        }
        if store.calls() >= calls { Poll::Ready(true) } else { Poll::Pending }
    })
    .await
}

/// A copy whose objects are two hours old.
async fn aged_copy(world: &World<'_>, original: &SimStore) -> SimStore {
    let store = world.new_store();
    let objects = original.objects();
    futures_util::future::try_join_all(
        objects.iter().map(|(name, bytes)| store.put(name, bytes.clone())),
    )
    .await
    .unwrap();
    world.pass_minutes(120);
    store
}

/// After 0 commits the run creates the table, after 9 it merges, and after 12 it deletes merged files.
#[test]
fn a_kill_or_a_lost_answer_at_each_request_changes_no_row() {
    for seed in seeds(6) {
        run(seed, 1, async |world, original| {
            for _ in 0..[0, 9, 12][seed as usize % 3] {
                world.write(1 + world.env.random_u64() as usize % 3).await;
                world.catch_up(&original).await;
            }
            world.write(3).await;
            for request in 1.. {
                let store = aged_copy(world, &original).await;
                let call = store.calls() + request;
                let lake = world.lake(&store, options(true));
                let mut writer = Box::pin(outcome(&lake));
                let is_killed = seed % 2 == 0;
                let is_running = run_until_call(&mut writer, &store, call - 1).await;
                store.set_trouble(StoreTrouble { loses_answer: 100, ..StoreTrouble::default() });
                if !is_running || !run_until_call(&mut writer, &store, call).await {
                    assert!(request > 15, "seed {seed}");
                    break;
                }
                store.set_trouble(StoreTrouble::default());
                if is_killed {
                    drop(writer);
                    world.catch_up(&store).await;
                } else {
                    assert_eq!(writer.await.failure, None);
                }
                assert_eq!(
                    TableView::of(&store).keys(),
                    world.written(),
                    "seed {seed}, request {request}"
                );
            }
        });
    }
}

#[test]
fn a_writer_that_sleeps_at_any_request_while_its_version_is_deleted_harms_nothing() {
    run(1, 1, async |world, store| {
        world.catch_up(&store).await;
        for request in 1..30 {
            world.write(1).await;
            let lake = world.lake(&store, options(true));
            let mut sleeper = Box::pin(outcome(&lake));
            let is_running = run_until_call(&mut sleeper, &store, store.calls() + request).await;
            let before = TableView::of(&store).version();
            world.env.sleep(Duration::from_secs(1)).await;
            let hint = TableView::of(&store).version();
            let has_sent_hint = hint != before;
            for _ in 0..5 {
                world.write(1).await;
                world.catch_up(&store).await;
                world.pass_minutes(70);
            }
            // The last write of the sleeper may have been the hint, and may arrive only now.
            if is_running && has_sent_hint {
                store.put("t/metadata/version-hint.text", hint.to_string().into()).await.unwrap();
            }
            if is_running {
                let table = sleeper.await;
                assert_eq!(
                    (table.failure, table.upkeep_failures),
                    (None, [None, None]),
                    "request {request}"
                );
            }
            assert_eq!(TableView::of(&store).keys(), world.written(), "request {request}");
        }
    });
}

#[test]
fn two_writers_agree_through_a_bad_store_and_new_leaders() {
    for seed in seeds(3) {
        run(seed, 3, async |world, store| {
            let lakes = [(); 2].map(|()| world.lake(&store, options(false)));
            let load = async {
                world.until(|| lakes.iter().all(|lake| progress(lake).rows.is_some())).await;
                store.set_trouble(StoreTrouble { fails: 5, hangs: 1, loses_answer: 10 });
                for round in 0..30 {
                    let node = round / 10;
                    match round % 10 {
                        2 => world.sim.kill(world.machines[node].name()),
                        5 => world.machines.launch(world.sim, node, &[]).spawn().await.unwrap(),
                        _ => world.pass_minutes(15),
                    }
                    world.write(3).await;
                    world.env.sleep(Duration::from_secs(2)).await;
                }
                store.set_trouble(StoreTrouble::default());
                world
                    .until(|| {
                        lakes.iter().all(|lake| {
                            progress(lake).rows == Some(90) && progress(lake).pause.is_none()
                        })
                    })
                    .await;
                world.until(|| TableView::of(&store).keys() == world.written()).await;
                lakes.iter().for_each(|lake| lake.stop());
            };
            let (one, other, ()) = tokio::join!(outcome(&lakes[0]), outcome(&lakes[1]), load);
            assert_eq!(one.added_rows + other.added_rows, 90, "seed {seed}");
            assert_eq!(TableView::of(&store).keys(), world.written(), "seed {seed}");
        });
    }
}
