//! Tests exactly-once copying: several consume-transform-produce loops ("copiers") share a topic while connections break and
//! nodes die.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{
    CommitError, Consumer, ConsumerOptions, GroupProtocol, Isolation, OffsetSpec, Producer,
    ProducerOptions, ProducerRecord, TransactionOptions, TransactionWriter,
};
use ottla_env::Env;
use ottla_env::sim::SimEnv;
use ottla_protocol::Str;

use crate::world::World;

const RECORDS: usize = 120;
const PARTITIONS: i32 = 4;

/// Copies until it is dropped. Begins again after an error that it cannot handle.
async fn copy(world: &World, id: &'static str, protocol: GroupProtocol) {
    loop {
        let mut writer = loop {
            let options = TransactionOptions::new(id);
            match TransactionWriter::open(world.client(), options).await {
                Ok(writer) => break writer,
                Err(_) => world.env.sleep(Duration::from_millis(100)).await,
            }
        };
        let options = ConsumerOptions {
            group: Some("copiers".into()),
            reset: Some(OffsetSpec::Earliest),
            isolation: Isolation::ReadCommitted,
            auto_commit: None,
            poll_records_max: 7,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(world.client(), options).with_protocol(protocol.clone());
        consumer.subscribe(["t".into()]).unwrap();
        while copy_some(&mut consumer, &mut writer).await.is_ok() {}
        let _ = consumer.close().await;
    }
}

/// Copies the records of one poll.
async fn copy_some(
    consumer: &mut Consumer<SimEnv>,
    writer: &mut TransactionWriter<SimEnv>,
) -> ottla_client::Result<()> {
    let records = consumer.poll(Duration::from_secs(1)).await?;
    if records.is_empty() {
        return Ok(());
    }
    let transaction = writer.begin().await?;
    for record in records {
        let copied = ProducerRecord {
            topic: Str::from("copy"),
            partition: Some(record.partition),
            value: record.value,
            ..ProducerRecord::default()
        };
        // The result can be ignored, because the commit returns the error of any failed send.
        let _ = transaction.send(copied).await;
    }
    let _ = transaction.commit_offsets(&consumer.consumed_offsets()?).await;
    let is_committed = match transaction.commit().await {
        Ok(()) => true,
        Err(CommitError::Aborted(_)) => false,
        Err(CommitError::Unknown(_)) => writer.was_committed().await?,
        Err(CommitError::Fatal(error)) => return Err(error),
    };
    if !is_committed {
        consumer.rewind();
    }
    Ok(())
}

/// Breaks connections, cuts the clients off, and kills nodes.
async fn disturb(world: &World) {
    loop {
        let pause = Duration::from_millis(world.sim.random_below(1500));
        world.sim.sleep(pause).await;
        match world.sim.random_below(6) {
            0 => {
                let victim = 1 + i32::try_from(world.sim.random_below(3)).unwrap();
                world.kill(victim);
                world.sim.sleep(pause).await;
                world.restart(victim).await;
                world.sim.sleep(Duration::from_secs(2)).await;
            }
            1 => {
                world.set_reachable(false);
                world.sim.sleep(pause).await;
                world.set_reachable(true);
            }
            _ => world.reset_connections(),
        }
    }
}

async fn produce(world: &World) {
    let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
    for number in 0..RECORDS {
        let partition = Some(i32::try_from(number).unwrap() % PARTITIONS);
        let record = ProducerRecord { partition, ..ProducerRecord::new("t", number.to_string()) };
        producer.send_and_wait(record).await.unwrap();
        world.env.sleep(Duration::from_millis(world.sim.random_below(100))).await;
    }
}

/// Waits until all records are copied, and a little longer so that duplicates would show.
async fn until_copied(world: &World) {
    let mut read = 0;
    while read < RECORDS {
        world.env.sleep(Duration::from_secs(5)).await;
        read = world.committed("copy").await.iter().map(Vec::len).sum();
    }
    world.env.sleep(Duration::from_secs(30)).await;
}

/// With `older`, transactions use the protocol from before KIP-890, and one of the copiers uses the classic group protocol.
fn run(seed: u64, older: bool) {
    World::run(seed, 3, async |world| {
        if older {
            world.use_older_transactions().await;
        }
        world.create_topic("t", PARTITIONS).await;
        world.create_topic("copy", PARTITIONS).await;
        let newer_group = GroupProtocol::Consumer { assignor: None };
        tokio::select! {
            biased;
            () = async { tokio::join!(produce(world), until_copied(world)); } => {}
            () = copy(world, "one", newer_group.clone()) => {}
            () = copy(world, "two", if older { GroupProtocol::Classic } else { newer_group }) => {}
            () = disturb(world) => {}
        }
        world.set_reachable(true);
        let mut copies: BTreeMap<String, usize> = BTreeMap::new();
        for copied in world.committed("copy").await.into_iter().flatten() {
            *copies.entry(copied).or_default() += 1;
        }
        let all = (0..RECORDS).map(|number| (number.to_string(), 1)).collect();
        assert_eq!(copies, all, "seed {seed}");
    });
}

#[test]
fn each_record_is_copied_once() {
    for (seed, older) in [(1, false), (2, true)] {
        run(seed, older);
    }
}
