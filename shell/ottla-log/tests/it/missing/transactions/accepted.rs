//! Goal: when the operator accepts the loss of damaged batches, only those are dropped. Every other record keeps the outcome of its
//! transaction.

use ottla_protocol::records::batches;

use super::*;

/// The offset and the bytes of each batch in a segment.
fn places(disk: &SimDisk, base: i64) -> Vec<(i64, Range<usize>)> {
    let bytes = disk.read_file(&segment(base), 1 << 20).unwrap().into();
    let mut end = 0;
    let place = |(header, batch): (ottla_protocol::records::BatchHeader, bytes::Bytes)| {
        end += batch.len();
        (header.base_offset, end - batch.len()..end)
    };
    batches(&bytes).map(Result::unwrap).map(place).collect()
}

fn give_up(node: &Node, offset: i64) -> Vec<Range<i64>> {
    let log = node.log();
    let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper: 33 };
    assert!(log.read_blocking(offset, &read).is_err());
    let accepted = log.accept_losses().unwrap();
    // Retry until the flusher has rolled the active segment, because only sealed segments can be rewritten.
    let rewrite = (0..3).find_map(|_| {
        log.begin_rewrite(offset, false)
            .inspect_err(|_| node.sim.advance(Duration::from_secs(5)))
            .ok()
    });
    rewrite.unwrap().drop_damage().unwrap();
    node.sim.advance(Duration::from_secs(5));
    assert!(log.begin_patch(&accepted[0]).unwrap().is_none());
    accepted
}

#[test]
fn each_run_of_damaged_batches_can_be_given_up() {
    for (seed, history) in histories(Stop::InOrder) {
        for base in &history.bases {
            let places = places(&history.disk, *base);
            for run in places.chunks(1).chain(places.windows(3)) {
                let first = &run[0];
                let last = &run[run.len() - 1];
                let disk = history.without(&[]);
                let lost = first.0..last.0 + 1;
                let mut bytes = disk.read_file(&segment(*base), 1 << 20).unwrap();
                bytes[first.1.start..last.1.end].fill(0);
                disk.replace_file(&segment(*base), &bytes).unwrap();
                let node = Node::start(&disk);
                let case = format!("seed {seed}, without {lost:?}");
                assert_eq!(give_up(&node, lost.start), std::slice::from_ref(&lost), "{case}");
                let mut left = history.committed.clone();
                left.retain(|offset| !lost.contains(offset));
                assert_eq!(committed(&node), left, "{case}");
                assert_eq!(committed(&Node::start(&node.stop(Stop::Killed))), left, "{case}");
            }
        }
    }
}
