//! Tests lookups on simulated name servers that are slow, fail, or change their answers.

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
        let attempt = || env.timeout(Duration::from_secs(2), addresses(&env, "b", 7));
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
        assert!(addresses(&env, "pod", 7).await.is_err());
        sim.set_alias("pod", Some("old"));
        assert!(addresses(&env, "pod", 7).await.unwrap().is_current());
        assert_eq!(probe(&env, "pod", 7).await, ProbeResult::Refused);

        sim.set_alias("pod", None);
        assert_eq!(addresses(&env, "pod", 7).await.unwrap().sockets[0].ip(), old.ip());
        assert_eq!(probe(&env, "pod", 7).await, ProbeResult::Unknown);

        sim.set_alias("pod", Some("new"));
        sim.set_lookup_delay("a", SLOW);
        let found = addresses(&env, "pod", 7).await.unwrap();
        assert_eq!(found.sockets[0].ip(), old.ip());
        assert_eq!(probe(&env, "pod", 7).await, ProbeResult::Unknown);
        assert_eq!(found.replaced().await, [SocketAddr::new(new.ip(), 7)]);
    });
}
