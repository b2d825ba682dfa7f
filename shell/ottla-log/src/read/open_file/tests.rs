//! Tests what an open file remembers: its checked ranges, the positions of readers, and the ranges that wait to be sent.

use proptest::prelude::*;

use super::OpenFile;

#[derive(Debug, Clone)]
enum Step {
    Mark(u64, u64),
    Forget(u64),
    Evict(u64, u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0_u64..64, 0_u64..16).prop_map(|(start, len)| Step::Mark(start, start + len)),
        1 => (0_u64..64, 1_u64..16).prop_map(|(start, len)| Step::Evict(start, start + len)),
        1 => (0_u64..80).prop_map(Step::Forget),
    ]
}

proptest! {
    /// Goal: a range counts as checked only if all its bytes are. Method: compares it with a map of single bytes. Above
    /// the limit for ranges, the file may forget some.
    #[test]
    fn a_range_is_checked_if_all_its_bytes_are(steps in proptest::collection::vec(step(), 0..60)) {
        let file = OpenFile::new(());
        let mut map = [false; 100];
        for step in &steps {
            match *step {
                Step::Mark(start, end) => {
                    file.mark_checked(start..end);
                    map[start as usize..end as usize].fill(true);
                }
                Step::Evict(start, end) => {
                    file.forget_checked(start..end);
                    map[start as usize..end as usize].fill(false);
                }
                Step::Forget(from) => {
                    file.forget_from(from);
                    map[from as usize..].fill(false);
                }
            }
            let runs = map.windows(2).filter(|pair| !pair[0] && pair[1]).count();
            for start in 0..90_usize {
                for len in [1, 5, 10] {
                    let all = map[start..start + len].iter().all(|byte| *byte);
                    let range = start as u64..(start + len) as u64;
                    if file.is_checked(&range) {
                        prop_assert!(all, "{range:?} after {steps:?}");
                    } else if runs + 1 < super::RANGES_MAX {
                        prop_assert!(!all, "{range:?} after {steps:?}");
                    }
                }
            }
        }
    }
}

/// Goal: a reader's position is remembered until the file is truncated before it, or until too many later readers displace it.
#[test]
fn positions_of_readers_are_remembered() {
    let file = OpenFile::new(());
    file.mark_place(10, 100);
    file.mark_place(20, 200);
    file.mark_place(10, 150);
    assert_eq!((file.place(10), file.place(20), file.place(30)), (Some(150), Some(200), None));
    file.forget_from(200);
    assert_eq!((file.place(10), file.place(20)), (Some(150), None));
    for other in 0..super::PLACES_MAX as i64 {
        file.mark_place(1000 + other, 1);
    }
    assert_eq!(file.place(10), None);
}

#[test]
fn a_range_is_queued_until_it_is_dropped() {
    let file = OpenFile::new(());
    let kept = file.queue(10..20);
    (0..100).for_each(|_| drop(file.queue(30..40)));
    assert_eq!([0..10, 19..25, 20..40].map(|range| file.is_queued(&range)), [false, true, false]);
    assert!(file.known.lock().queued.len() <= 4);
    drop(kept);
    assert!(!file.is_queued(&(0..40)));
}
