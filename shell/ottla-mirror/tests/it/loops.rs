//! Mirrors in both directions, in a ring, and within one cluster.

use std::time::Duration;

use ottla_mirror::MirrorOptions;

use crate::site::{Site, all_topics, catch_up, mirror, refusal, run, until};

const SETTLED: Duration = Duration::from_secs(40);

fn prefixed(prefix: &str) -> MirrorOptions {
    MirrorOptions { prefix: prefix.to_owned(), ..all_topics() }
}

#[test]
fn two_mirrors_with_prefixes_copy_each_topic_once() {
    run(1, 1, async |sim, a, b| {
        a.write("t", 0..10).await;
        b.write("t", 10..20).await;
        let _both =
            [mirror(&a.env, (a, b), prefixed("a.")), mirror(&b.env, (b, a), prefixed("b."))];
        sim.sleep(SETTLED).await;
        assert_eq!([a.topics().await, b.topics().await], [["b.t", "t"], ["a.t", "t"]]);
        assert_eq!(b.numbers("a.t").await, Vec::from_iter(0..10));
        assert_eq!(a.numbers("b.t").await, Vec::from_iter(10..20));
    });
}

#[test]
fn a_topic_of_one_name_flows_in_only_one_direction() {
    for seed in 0..2 {
        run(seed, 1, async |sim, a, b| {
            a.write("t", 0..10).await;
            b.write("t", 10..20).await;
            let both = [mirror(&a.env, (a, b), all_topics()), mirror(&b.env, (b, a), all_topics())];
            sim.sleep(SETTLED).await;
            let mut counts = [a.numbers("t").await.len(), b.numbers("t").await.len()];
            counts.sort_unstable();
            assert_eq!(counts, [10, 20], "seed {seed}");
            assert_eq!(both.map(|one| one.progress().problems(sim.now())), [[], []]);
        });
    }
}

#[test]
fn a_ring_of_three_stays_open_until_the_original_is_deleted() {
    run(2, 1, async |sim, a, b| {
        let c = &Site::start(sim, "u", 1).await;
        a.write("t", 0..10).await;
        for sites in [(a, b), (b, c)] {
            catch_up(sites, all_topics()).await;
        }
        assert!(refusal((c, a), all_topics()).await.contains("delete that one first"));
        assert_eq!(a.numbers("t").await, Vec::from_iter(0..10));
        a.admin().delete_topic(&"t".into()).await.unwrap();
        assert_eq!(catch_up((c, a), all_topics()).await.records, 10);
        // After failing back, the old standby must be reported as blocked, and not look up to date.
        until(&a.env, &mirror(&a.env, (a, c), all_topics()), |all| all.blocked == 1).await;
    });
}

#[test]
fn within_one_cluster_a_copy_is_not_copied_again() {
    run(3, 1, async |_, a, _| {
        a.write("t", 0..10).await;
        assert!(refusal((a, a), all_topics()).await.contains("is left out"));
        assert_eq!(catch_up((a, a), prefixed("copy.")).await.records, 10);
        assert_eq!(catch_up((a, a), prefixed("copy.")).await.records, 0);
        assert_eq!(a.topics().await, ["copy.t", "t"]);
    });
}
