//! A rejection affects only what is wrong: one record of a batch, or the commit for a topic that was deleted.

use std::time::Duration;

use ottla_client::admin::NewTopic;
use ottla_client::{
    Admin, Consumer, ConsumerOptions, GroupProtocol, OffsetSpec, Producer, ProducerOptions,
    ProducerRecord,
};
use ottla_env::Env;
use ottla_protocol::ErrorCode;

use crate::world::World;

#[test]
fn only_the_invalid_records_of_a_batch_fail_and_the_others_keep_their_order() {
    // With small batches, later ones are in flight when one is rejected.
    // With a small limit of the topic, the batch is split first.
    for (seed, batch_bytes, limit) in
        [(1, 1 << 20, "1000000"), (2, 300, "1000000"), (3, 1, "1000000"), (4, 1 << 20, "400")]
    {
        World::run(seed, 1, async |world| {
            let configs = vec![("max.message.bytes".into(), limit.into())];
            let topic = NewTopic { configs, ..NewTopic::new("t").partitions(1) };
            Admin::new(world.client()).create_topic(&topic, false).await.unwrap();
            let producer = Producer::new(
                world.client(),
                ProducerOptions { batch_bytes, ..Default::default() },
            )
            .unwrap();
            let is_bad = |number: &usize| number % 7 == 3;
            let mut deliveries = Vec::new();
            for number in 0..100 {
                let timestamp = is_bad(&number).then(|| world.env.wall_ms() + 86_400_000);
                let record =
                    ProducerRecord { timestamp, ..ProducerRecord::new("t", number.to_string()) };
                deliveries.push(producer.send(record).await.unwrap());
            }
            for (number, delivery) in deliveries.into_iter().enumerate() {
                let expected = is_bad(&number).then_some(Some(ErrorCode::InvalidTimestamp));
                assert_eq!(delivery.await.err().map(|error| error.code()), expected, "{number}");
            }
            let good = (0..100).filter(|number| !is_bad(number)).map(|number| number.to_string());
            assert_eq!(world.committed("t").await, [Vec::from_iter(good)]);
        });
    }
}

#[test]
fn a_late_commit_for_a_deleted_topic_does_not_count_for_the_new_one() {
    for protocol in [GroupProtocol::Classic, GroupProtocol::Consumer { assignor: None }] {
        World::run(1, 1, async |world| {
            let admin = Admin::new(world.client());
            world.create_topic("t", 1).await;
            let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
            producer.send_and_wait(ProducerRecord::new("t", "old")).await.unwrap();
            let options = ConsumerOptions {
                group: Some("g".into()),
                reset: Some(OffsetSpec::Earliest),
                auto_commit: None,
                ..Default::default()
            };
            let mut consumer =
                Consumer::new(world.client(), options).with_protocol(protocol.clone());
            consumer.subscribe(["t".into()]).unwrap();
            assert_eq!(consumer.poll(Duration::from_secs(60)).await.unwrap().len(), 1);
            admin.delete_topic(&"t".into()).await.unwrap();
            world.create_topic("t", 1).await;
            let _either_way = consumer.commit().await;
            assert_eq!(admin.group_offsets(&"g".into()).await.unwrap(), [].into(), "{protocol:?}");
        });
    }
}
