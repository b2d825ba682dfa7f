//! Tests the admin calls that summarize all groups and the traffic of a cluster with three nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::admin::GroupSurvey;
use ottla_client::{
    Admin, ClientOptions, Producer, ProducerOptions, ProducerRecord, TopicPartition,
    TransactionOptions, TransactionWriter,
};
use ottla_env::Env;
use ottla_protocol::Str;

use crate::world::World;

/// Writes one record to each of the three partitions of `t`.
async fn write(world: &World, client_id: &str) {
    let options = ClientOptions { client_id: client_id.to_owned(), ..ClientOptions::default() };
    let producer = Producer::new(world.client_with(options), ProducerOptions::default()).unwrap();
    for partition in [0, 1, 2].map(Some) {
        let record = ProducerRecord { topic: "t".into(), partition, ..Default::default() };
        producer.send(record).await.unwrap().await.unwrap();
    }
}

#[test]
fn the_rates_of_writers_add_up_over_the_nodes() {
    World::run(5, 3, async |world| {
        world.create_topic("t", 3).await;
        let admin = Admin::new(world.client());
        write(world, "unwatched").await;
        let earlier = admin.traffic().await.unwrap();
        let began = world.env.now();
        for client_id in ["a", "b\n", "a"] {
            write(world, client_id).await;
        }
        world.env.sleep(Duration::from_secs(100) - (world.env.now() - began)).await;
        let rates = admin.traffic().await.unwrap().rates_since(&earlier);
        let writers = rates["t"].writers.iter();
        let writers = writers.map(|((user, id), rate)| format!("{user} {id} {:.2}", rate.records));
        assert_eq!(Vec::from_iter(writers), ["ANONYMOUS a 0.06", "ANONYMOUS b\n 0.03"]);
        assert_eq!(format!("{:.2}", rates["t"].written.records), "0.09");
    });
}

#[test]
fn a_survey_has_the_worst_group_first_and_names_a_killed_node() {
    World::run(6, 3, async |world| {
        world.create_topic("t", 3).await;
        let admin = Admin::new(world.client());
        for _ in 0..2 {
            write(world, "a").await;
            world.env.sleep(Duration::from_secs(60)).await;
        }
        for (name, offsets) in [("done", [2, 2, 9]), ("many", [1, 1, 1]), ("old", [2, 0, 2])] {
            let offsets = (0..).map(|index| TopicPartition::new("t", index)).zip(offsets);
            admin.set_group_offsets(&Str::from(name), &BTreeMap::from_iter(offsets)).await.unwrap();
        }
        let lags = |survey: &GroupSurvey| {
            Vec::from_iter(survey.worst_first().into_iter().map(|group| {
                let minutes = group.lag_ms().map(|ms| ms / 60_000);
                format!("{} {:?} {minutes:?}", group.listing.group, group.lag())
            }))
        };
        let survey = admin.survey_groups(&|_| true).await.unwrap();
        assert_eq!(
            lags(&survey),
            ["old Some(2) Some(2)", "many Some(3) Some(1)", "done Some(0) Some(0)"]
        );
        let survey = admin.survey_groups(&|name| name == "many").await.unwrap();
        assert_eq!(lags(&survey), ["many Some(3) Some(1)"]);

        world.kill(2);
        let began = world.env.now();
        let survey = admin.survey_groups(&|_| true).await.unwrap();
        assert_eq!(Vec::from_iter(survey.failed.into_keys()), [2]);
        assert!(world.env.now() - began < Duration::from_secs(8));
    });
}

#[test]
fn markers_and_aborted_or_deleted_records_are_no_lag() {
    World::run(7, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        let at = TopicPartition::new("t", 0);
        let group = Str::from("g");
        // Returns the offsets that Kafka's tools show, the lag in records, and whether the lag in time is above zero.
        let lag_at = async |offset: i64| {
            admin.set_group_offsets(&group, &[(at.clone(), offset)].into()).await.unwrap();
            world.env.sleep(Duration::from_secs(1)).await;
            let surveyed =
                admin.survey_groups(&|_| true).await.unwrap().groups.remove(0).partitions;
            let described = admin.describe_group(&group).await.unwrap();
            let asked = admin.group_lags(&[described]).await.unwrap().remove(0);
            let [one, other] = [&surveyed[0], &asked[0]]
                .map(|row| (row.lag().unwrap(), row.unread().unwrap(), row.behind_ms.unwrap() > 0));
            assert_eq!(one, other);
            one
        };
        let options = TransactionOptions::new("x");
        let mut writer = TransactionWriter::open(world.client(), options).await.unwrap();
        let transaction = writer.begin().await.unwrap();
        transaction.send(ProducerRecord::new("t", "0")).await.unwrap().await.unwrap();
        transaction.commit().await.unwrap();
        assert_eq!([lag_at(0).await, lag_at(1).await], [(2, 2, true), (1, 0, false)]);

        let transaction = writer.begin().await.unwrap();
        for _ in 0..40 {
            transaction.send(ProducerRecord::new("t", vec![0; 2000])).await.unwrap().await.unwrap();
        }
        assert_eq!(lag_at(1).await, (41, 40, true));
        transaction.abort().await.unwrap();
        assert_eq!([lag_at(1).await, lag_at(20).await], [(42, 0, false), (23, 0, false)]);

        let transaction = writer.begin().await.unwrap();
        for value in ["43", "44", "45"] {
            transaction.send(ProducerRecord::new("t", value)).await.unwrap().await.unwrap();
        }
        transaction.commit().await.unwrap();
        assert_eq!(lag_at(1).await, (46, 4, true));
        admin.delete_records(&at, 45).await.unwrap();
        assert_eq!(lag_at(0).await, (47, 2, true));
        admin.delete_records(&at, -1).await.unwrap();
        assert_eq!(lag_at(0).await, (47, 0, false));
    });
}
