//! The same calls on the simulated store and on a real one. `STORE_UNDER_TEST` names an empty store in place of a
//! folder: `conformance/backup.py` gives it a bucket of SeaweedFS, and `conformance/azurite.py` a container of Azurite.

use std::os::unix::fs::PermissionsExt;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_env::sim::{Sim, SimStore, StoreTrouble};
use ottla_env::store::{ObjectPart, Store, StoreFault, UPLOAD_PART_BYTES_MIN};
use ottla_store::StoreVariables;

async fn names(store: &dyn Store, folder: &str, after: Option<&str>, limit: usize) -> Vec<String> {
    store.list(folder, after, limit).await.unwrap().into_iter().map(|object| object.name).collect()
}

async fn check_contract(store: &dyn Store) {
    let fault = async |name| store.get(name, ObjectPart::Whole).await.unwrap_err().fault;
    assert_eq!(
        (names(store, "a", None, 9).await, fault("a/1").await),
        (vec![], StoreFault::Missing)
    );
    for name in ["a/2/y", "a/1", "ab/0", "a/2/x", "a/3"] {
        store.put(name, "old".into()).await.unwrap();
    }
    store.put("a/1", "0123456789".into()).await.unwrap();
    for (part, expected) in [
        (ObjectPart::Whole, "0123456789"),
        (ObjectPart::Span(2..5), "234"),
        (ObjectPart::Span(8..99), "89"),
        (ObjectPart::Tail(3), "789"),
        (ObjectPart::Tail(99), "0123456789"),
    ] {
        assert_eq!(store.get("a/1", part).await.unwrap(), expected);
    }
    assert_eq!(names(store, "a", None, 9).await, ["a/1", "a/2/x", "a/2/y", "a/3"]);
    assert_eq!(names(store, "a", Some("a/2/x"), 9).await, ["a/2/y", "a/3"]);
    assert_eq!(names(store, "a", Some("a/0"), 2).await, ["a/1", "a/2/x"]);

    let outcomes = join_all((0..8).map(|writer| store.create("race", vec![writer].into()))).await;
    let winner = store.get("race", ObjectPart::Whole).await.unwrap()[0];
    for (writer, outcome) in (0..).zip(outcomes) {
        assert_eq!(
            outcome.err().map(|error| error.fault),
            (writer != winner).then_some(StoreFault::Exists)
        );
    }

    let parts = [Bytes::from(vec![1; UPLOAD_PART_BYTES_MIN]), Bytes::from("end")];
    let mut kept = store.begin_upload("b/1").await.unwrap();
    let mut dropped = store.begin_upload("b/2").await.unwrap();
    let calls = [
        kept.put_part(parts[0].clone()),
        kept.put_part(parts[1].clone()),
        dropped.put_part("x".into()),
    ];
    assert_eq!(join_all(calls).await, [Ok(()), Ok(()), Ok(())]);
    assert_eq!(fault("b/1").await, StoreFault::Missing);
    assert_eq!((kept.complete().await, dropped.abort().await), (Ok(()), Ok(())));
    assert!(store.get("b/1", ObjectPart::Whole).await.unwrap() == parts.concat());
    assert_eq!(names(store, "b", None, 9).await, ["b/1"]);

    store.delete(&["a/1", "a/2/x", "never/there"].map(String::from)).await.unwrap();
    assert_eq!(names(store, "a", None, 9).await, ["a/2/y", "a/3"]);
}

#[test]
fn the_simulated_store_keeps_the_promises_and_can_lose_an_answer() {
    let sim = Sim::new(1);
    let store = SimStore::new(sim.node("store"));
    sim.block_on(async {
        check_contract(&store).await;
        store.set_trouble(StoreTrouble { loses_answer: 100, ..StoreTrouble::default() });
        assert_eq!(store.create("lost", "x".into()).await.unwrap_err().fault, StoreFault::Failed);
        assert_eq!(store.objects()["lost"], "x");
    });
}

#[test]
fn a_real_store_meets_the_contract() {
    let folder = std::env::temp_dir().join(format!("ottla store {}", std::process::id()));
    let own = format!("file://{}", folder.display()).replace(' ', "%20");
    let named = std::env::var("STORE_UNDER_TEST");
    let run = ottla_env::os::run(Some(1), async |env| {
        let store =
            ottla_store::open(&env, named.as_ref().unwrap_or(&own), &StoreVariables::of_process());
        check_contract(&*store.unwrap()).await;
    });
    run.unwrap();
    if named.is_err() {
        assert_eq!(
            std::fs::metadata(folder.join("race")).unwrap().permissions().mode() & 0o777,
            0o600
        );
        std::fs::remove_dir_all(folder).unwrap();
    }
}
