//! Tests lookups on simulated name servers that are slow, fail, or change their answers.

use super::AddressFallback::{WhileLate, WhileLateOrFailing};
use super::*;
use crate::probe::{ProbeResult, probe};
use crate::sim::Sim;

const SLOW: Duration = Duration::from_secs(5);

#[test]
fn a_lookup_finishes_although_its_callers_give_up_and_then_serves_the_next() {
    let sim = Sim::new(1);
    let [env, peer] = ["a", "b"].map(|name| sim.node(name));
    sim.set_lookup_delay("a", SLOW);
    sim.block_on(async {
        let attempt =
            || env.timeout(Duration::from_secs(2), addresses(&env, "b", 7, WhileLateOrFailing));
        assert!(attempt().await.is_err());
        assert!(attempt().await.is_err());
        for is_current in [true, false] {
            let found = attempt().await.unwrap().unwrap();
            assert_eq!(found.is_current(), is_current);
            assert_eq!(found.sockets, [SocketAddr::new(peer.ip(), 7)]);
        }
    });
}

#[test]
fn an_old_address_is_tried_but_proves_nothing_and_gives_way_to_the_new_one() {
    let sim = Sim::new(1);
    let [env, old, new] = ["a", "old", "new"].map(|name| sim.node(name));
    sim.block_on(async {
        assert!(addresses(&env, "pod", 7, WhileLateOrFailing).await.is_err());
        sim.set_alias("pod", Some("old"));
        assert!(addresses(&env, "pod", 7, WhileLateOrFailing).await.unwrap().is_current());
        assert_eq!(probe(&env, "pod", 7).await, ProbeResult::Refused);

        sim.set_alias("pod", None);
        assert_eq!(
            addresses(&env, "pod", 7, WhileLateOrFailing).await.unwrap().sockets[0].ip(),
            old.ip()
        );
        assert_eq!(probe(&env, "pod", 7).await, ProbeResult::Unknown);

        sim.set_alias("pod", Some("new"));
        sim.set_lookup_delay("a", SLOW);
        let found = addresses(&env, "pod", 7, WhileLateOrFailing).await.unwrap();
        assert_eq!(found.sockets[0].ip(), old.ip());
        assert_eq!(probe(&env, "pod", 7).await, ProbeResult::Unknown);
        assert_eq!(found.replaced(&env).await, [SocketAddr::new(new.ip(), 7)]);
    });
}

#[test]
fn a_client_takes_no_address_of_a_name_that_is_gone() {
    let sim = Sim::new(1);
    let [env, _old] = ["a", "old"].map(|name| sim.node(name));
    sim.set_alias("pod", Some("old"));
    sim.block_on(async {
        assert!(addresses(&env, "pod", 7, WhileLate).await.is_ok());
        sim.set_alias("pod", None);
        assert!(addresses(&env, "pod", 7, WhileLate).await.is_err());
        sim.set_lookup_delay("a", SLOW);
        assert!(addresses(&env, "pod", 7, WhileLate).await.is_err());
    });
}

#[test]
fn a_refusal_at_the_old_address_waits_for_a_lookup_that_is_a_little_late() {
    let sim = Sim::new(1);
    let [env, _old, new] = ["a", "old", "new"].map(|name| sim.node(name));
    sim.set_alias("pod", Some("old"));
    sim.set_lookup_delay("a", 3 * LATE_AFTER);
    sim.block_on(async {
        let _listener = new.listen(SocketAddr::new(new.ip(), 7)).await.unwrap();
        assert!(current(&env, "pod", 7).await.is_ok());
        sim.set_alias("pod", Some("new"));
        let found = addresses(&env, "pod", 7, WhileLate).await.unwrap();
        assert!(!found.is_current() && found.connect(&env).await.is_ok());
    });
}

#[test]
fn a_client_waits_for_a_late_lookup_unless_its_last_address_is_recent() {
    let sim = Sim::new(1);
    let [env, old, new] = ["a", "old", "new"].map(|name| sim.node(name));
    sim.set_lookup_delay("a", SLOW);
    sim.block_on(async {
        for (age, expected) in [(CLIENT_AGE_MAX + SLOW, &new), (SLOW, &old)] {
            sim.set_alias("kafka", Some("old"));
            assert!(current(&env, "kafka", 7).await.is_ok());
            sim.set_alias("kafka", Some("new"));
            env.sleep(age).await;
            let found = addresses(&env, "kafka", 7, WhileLate).await.unwrap();
            assert_eq!(found.sockets[0].ip(), expected.ip());
        }
    });
}

#[test]
fn an_old_address_gives_way_when_a_name_comes_back_although_one_query_hangs() {
    let sim = Sim::new(1);
    let [env, _old, new] = ["a", "old", "new"].map(|name| sim.node(name));
    sim.set_alias("pod", Some("old"));
    sim.block_on(async {
        assert!(current(&env, "pod", 7).await.is_ok());
        sim.set_alias("pod", None);
        let found = addresses(&env, "pod", 7, WhileLateOrFailing).await.unwrap();
        sim.set_lookup_delay("a", LOOKUP_MAX);
        let come_back = async {
            env.sleep(2 * RETRY_PAUSE).await;
            sim.set_alias("pod", Some("new"));
            sim.set_lookup_delay("a", Duration::ZERO);
        };
        let (sockets, ()) =
            tokio::join!(biased; env.timeout(SLOW, found.replaced(&env)), come_back);
        assert_eq!(sockets.unwrap(), [SocketAddr::new(new.ip(), 7)]);
    });
}

#[test]
fn a_query_that_hangs_does_not_hide_that_a_process_is_gone() {
    let sim = Sim::new(1);
    let [env, _peer] = ["a", "b"].map(|name| sim.node(name));
    sim.set_lookup_delay("a", SLOW);
    sim.block_on(async {
        prefetch(&env, "b");
        env.sleep(PROMPT_MAX).await;
        sim.set_lookup_delay("a", Duration::ZERO);
        assert_eq!(probe(&env, "b", 7).await, ProbeResult::Refused);
    });
}
