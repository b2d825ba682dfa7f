//! The server-side assignors against Kafka's. `data/assignors.txt` has recorded groups, written by
//! `conformance/java/Assignors.java`:
//!
//! ```text
//! uniform 1:3 2:5                    the assignor, and each topic with its number of partitions
//!   m007 i1 1,2 1:0;2:1,2 1:0,1      member, instance, topics, previous and new partitions
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::assignor::{Candidate, ServerAssignor, TopicPartitions};
use ottla_protocol::{Str, Uuid};
use ottla_random::SplitMix;

#[test]
fn assignments_equal_kafkas() {
    let recorded = include_str!("../data/assignors.txt");
    let mut lines = recorded.lines().peekable();
    let mut groups = 0;
    while let Some(heading) = lines.next() {
        let (name, sizes) = heading.split_once(' ').unwrap();
        let size = |text: &str| {
            let (topic, size) = text.split_once(':').unwrap();
            (id(topic), size.parse().unwrap())
        };
        let sizes: BTreeMap<Uuid, i32> = sizes.split(' ').map(size).collect();
        let mut candidates = Vec::new();
        let mut expected = Vec::new();
        while let Some(line) = lines.next_if(|line| line.starts_with(' ')) {
            let fields: Vec<&'static str> = line.split_whitespace().collect();
            candidates.push(Candidate {
                member_id: Str::from(fields[0]),
                instance_id: Some(Str::from(fields[1])).filter(|instance| instance != "-"),
                topics: Arc::new(fields[2].split(',').map(id).collect()),
                current: Arc::new(partitions(fields[3])),
            });
            expected.push(partitions(fields[4]));
        }
        let shares = ServerAssignor::named(name).unwrap().assign(&candidates, &sizes);
        assert_eq!(shares, expected, "{heading}\n{candidates:#?}");
        groups += 1;
    }
    assert_eq!(groups, 400);
}

/// Previous assignments may come from elsewhere: with partitions that do not exist, or that several members have.
#[test]
fn assignors_bear_any_previous_assignment() {
    let sizes = BTreeMap::from([(id("1"), 5), (id("2"), 0), (id("3"), 8)]);
    for seed in 0..500 {
        let mut random = SplitMix::new(seed);
        let has_equal_topics = random.below(2) == 0;
        let candidates: Vec<Candidate> = (0..1 + random.below(6))
            .map(|member| {
                let topics = ["1", "2", "3"].into_iter().map(id);
                let topics = topics.filter(|_| has_equal_topics || random.below(3) > 0).collect();
                let mut current = TopicPartitions::new();
                for _ in 0..random.below(12) {
                    let topic = Uuid::from_u128(1 + random.below(4) as u128);
                    let index = random.below(12) as i32 - 2;
                    current.entry(topic).or_default().insert(index);
                }
                let member_id = Str::from(format!("m{member}"));
                let topics = Arc::new(topics);
                let current = Arc::new(current);
                Candidate { member_id, topics, current, ..Default::default() }
            })
            .collect();
        for assignor in [ServerAssignor::Uniform, ServerAssignor::Range] {
            let shares = assignor.assign(&candidates, &sizes);
            let given = shares.iter().flatten();
            let mut given: Vec<(Uuid, i32)> =
                given.flat_map(|(topic, indexes)| indexes.iter().map(|i| (*topic, *i))).collect();
            given.sort_unstable();
            let is_wanted = |topic: &Uuid| candidates.iter().any(|c| c.topics.contains(topic));
            let wanted = sizes.iter().filter(|(topic, _)| is_wanted(topic));
            let wanted: Vec<(Uuid, i32)> =
                wanted.flat_map(|(topic, size)| (0..*size).map(|i| (*topic, i))).collect();
            assert_eq!(given, wanted, "{assignor}, seed {seed}: {candidates:#?}");
        }
    }
}

fn partitions(text: &str) -> TopicPartitions {
    let topics = text.split(';').filter(|text| *text != "-");
    let topics = topics.map(|text| {
        let (topic, indexes) = text.split_once(':').unwrap();
        (id(topic), indexes.split(',').map(|index| index.parse().unwrap()).collect())
    });
    topics.collect()
}

fn id(topic: &str) -> Uuid {
    Uuid::from_u128(topic.parse().unwrap())
}
