//! Compares the planner with a search through all assignments of tiny clusters.

use ottla_balance::BalanceView;
use ottla_random::SplitMix;

use crate::world::*;

/// One way to place all replicas.
struct Placement {
    /// The number of pairs of replicas in one rack, and the sum of the squares of each topic's replica count on each broker.
    unevenness: (i64, i64),
    has_even_bytes: bool,
    copies: usize,
}

/// Rates a placement. `masks` has the brokers of each partition as bits.
fn rate(view: &BalanceView, racks: &[usize], masks: &[u32]) -> Placement {
    let mut pairs = 0;
    let mut squares = 0;
    let mut copies = 0;
    let mut bytes = [0; 5];
    let mut masks = masks.iter();
    for topic in view.topics.values() {
        let mut counts = [0; 5];
        for (partition, mask) in topic.iter().zip(&mut masks) {
            let mut in_rack = [0; 5];
            for id in (0..racks.len()).filter(|id| mask >> id & 1 == 1) {
                pairs += in_rack[racks[id]];
                in_rack[racks[id]] += 1;
                counts[id] += 1;
                bytes[id] += partition.replicas[0].bytes;
                copies += usize::from(partition.replicas.iter().all(|one| one.broker != id as i32));
            }
        }
        squares += counts.iter().map(|count| count * count).sum::<i64>();
    }
    let has_even_bytes = is_within_a_tenth(&bytes[..racks.len()]);
    Placement { unevenness: (pairs, squares), has_even_bytes, copies }
}

fn masks(view: &BalanceView) -> Vec<u32> {
    let partitions = view.topics.values().flatten();
    partitions.map(|one| ids(one).iter().map(|id| 1 << id).sum()).collect()
}

/// The best of all placements. They are compared by their spread over racks, then of topics, then of bytes, and last by the number
/// of replicas to copy.
fn best(view: &BalanceView, racks: &[usize]) -> Placement {
    let same_size = |own: &u32| {
        (1..1 << racks.len()).filter(|mask: &u32| mask.count_ones() == own.count_ones()).collect()
    };
    let choices: Vec<Vec<u32>> = masks(view).iter().map(same_size).collect();
    let all = (0..choices.iter().map(Vec::len).product()).map(|mut number: usize| {
        let masks = choices.iter().map(|choice| {
            let mask = choice[number % choice.len()];
            number /= choice.len();
            mask
        });
        rate(view, racks, &masks.collect::<Vec<_>>())
    });
    all.min_by_key(|one| (one.unevenness, !one.has_even_bytes, one.copies)).unwrap()
}

/// Goal: from any initial placement, replicas become as evenly spread over racks and per topic as possible, and the plan copies
/// hardly more replicas than the best solution.
#[test]
fn racks_and_topics_are_as_even_as_possible() {
    let mut made = 0;
    let mut fewest = 0;
    for seed in 0..200 {
        let mut rng = SplitMix::new(seed);
        let racks: Vec<usize> =
            (0..2 + rng.below(3)).map(|_| rng.below(1 + seed as usize % 3)).collect();
        let mut view = cluster(&racks);
        let factor = 1 + rng.below(3);
        for _ in 0..3 + rng.below(3) {
            add(&mut view, "t", &any_replicas(&mut rng, racks.len(), factor), 0);
        }
        let before = view.clone();
        let best = best(&view, &racks);
        made += copies(&settle(&mut view, usize::MAX));
        fewest += best.copies;
        assert_eq!(rate(&before, &racks, &masks(&view)).unevenness, best.unevenness, "seed {seed}");
    }
    assert!(fewest > 100 && made * 10 <= fewest * 11, "{made} copies for {fewest}");
}

/// Goal: a new broker gets its share of each topic and of the bytes, with at most 1.2 times the fewest copies. A greedy search
/// cannot always split a few large sizes into equal sums, so the planner may miss one cluster in fifty.
#[test]
#[allow(clippy::disallowed_macros)]
fn a_new_broker_costs_few_copies() {
    let mut made = 0;
    let mut fewest = 0;
    let mut possible = 0;
    let mut missed = 0;
    for seed in 0..150 {
        let mut rng = SplitMix::new(seed);
        let (racks, factor, each) =
            [(&[0; 3][..], 1, 4), (&[0; 3], 2, 4), (&[0; 4], 3, 3)][seed as usize % 3];
        let mut view = cluster(racks);
        for topic in ["a", "b"] {
            let sizes: Vec<i64> = (0..each).map(|_| (50 + rng.below(100) as i64) * MIB).collect();
            add_even(&mut view, topic, racks.len() - 1, factor, &sizes);
        }
        let best = best(&view, racks);
        let moves = settle(&mut view, usize::MAX);
        assert!(is_each_topic_even(&view), "seed {seed}");
        possible += usize::from(best.has_even_bytes);
        match (best.has_even_bytes, is_within_a_tenth(&bytes(&view))) {
            (true, true) => (made, fewest) = (made + copies(&moves), fewest + best.copies),
            (true, false) => missed += 1,
            (false, _) => {}
        }
    }
    let figures = format!("{made} copies for {fewest}, and {missed} misses in {possible}");
    eprintln!("{figures}");
    assert!(possible > 100 && made * 10 <= fewest * 12 && missed * 50 <= possible, "{figures}");
}
