//! Tests when the limits apply, with a disk whose idle writes take a millisecond.

use super::*;

const MS: Duration = Duration::from_millis(1);
const START: MonoTime = MonoTime(1);

fn with_small_appends() -> IoScheduler {
    let scheduler = IoScheduler::new();
    scheduler.note_small_append();
    scheduler.note_write(START, MS);
    scheduler.note_step(START, 4096, MS);
    scheduler
}

fn read_beside_writes_of(scheduler: &IoScheduler, time: Duration) {
    for _ in 0..2000 {
        scheduler.run(START, 1 << 20, || ());
        scheduler.note_write(START, time);
    }
}

#[test]
fn the_limits_end_with_the_small_appends() {
    let scheduler = with_small_appends();
    let limits = |now| (scheduler.piece_bytes(now), scheduler.append_limit());
    assert_eq!(limits(START), (Some(256 << 10), 512 << 10));
    let later = START + ACTIVITY_MEMORY;
    scheduler.note_step(later, 4096, MS);
    assert_eq!(limits(later), (None, u64::MAX));
}

#[test]
fn background_work_is_limited_only_while_writes_are_slow_however_long_that_lasts() {
    let scheduler = with_small_appends();
    for (time, expected) in [(2 * MS, None), (20 * MS, Some(128 << 10)), (2 * MS, None)] {
        read_beside_writes_of(&scheduler, time);
        assert_eq!(
            (scheduler.piece_bytes(START), scheduler.state.lock().latency),
            (expected, Some(MS))
        );
    }
}

#[test]
fn a_reader_outruns_appends_that_fill_the_disk() {
    let scheduler = with_small_appends();
    read_beside_writes_of(&scheduler, 20 * MS);
    (0..100).for_each(|_| scheduler.note_step(START, 512 << 10, 20 * MS));
    assert_eq!(scheduler.piece_bytes(START), Some(2 << 20));
}

#[test]
fn the_limit_of_bulk_appends_follows_the_time_of_their_steps() {
    let scheduler = with_small_appends();
    // The last growth may pass the bytes of the target by 32 KiB.
    let table = [(4 * MS, 1536 << 10, 32 << 10), (MS / 2, u64::MAX, 0), (50 * MS, 750_000, 0)];
    for (time, expected, excess) in table {
        for _ in 0..500 {
            scheduler.note_bulk_append(1 << 20);
            scheduler.note_step(START, 1 << 20, time);
        }
        let limit = scheduler.append_limit();
        assert!((expected..=expected + excess).contains(&limit), "{limit} for {time:?}");
    }
}

#[test]
fn bursts_with_pauses_pass_whole_and_a_flood_does_not() {
    for (pause, expected) in [(70 * MS, 12 << 20), (MS, 750_000)] {
        let scheduler = with_small_appends();
        let mut now = START;
        for _ in 0..5 {
            now = now + 25 * MS;
            scheduler.note_bulk_append(3 << 20);
            scheduler.note_step(now, 3 << 20, 25 * MS);
            now = now + pause;
            scheduler.note_step(now, 4096, MS);
        }
        assert_eq!(scheduler.append_limit(), expected, "pauses of {pause:?}");
    }
}

#[test]
fn a_long_latency_does_not_shrink_the_limit_of_bulk_appends() {
    let scheduler = IoScheduler::new();
    scheduler.note_small_append();
    scheduler.note_write(START, 4 * MS);
    for _ in 0..100 {
        scheduler.note_bulk_append(1 << 20);
        scheduler.note_step(START, 1 << 20, 30 * MS);
    }
    assert_eq!(scheduler.append_limit(), 3_000_000);
}

#[test]
fn a_long_latency_does_not_shrink_the_pieces_of_background_work() {
    let scheduler = IoScheduler::new();
    scheduler.note_small_append();
    scheduler.note_write(START, 4 * MS);
    scheduler.note_step(START, 4096, 4 * MS);
    read_beside_writes_of(&scheduler, 20 * MS);
    assert_eq!(scheduler.piece_bytes(START), Some(512 << 10));
}

#[test]
fn a_local_disk_has_no_limits_until_writes_are_slow() {
    let scheduler = with_small_appends();
    scheduler.note_write(START, MS / 10);
    scheduler.note_step(START, 4096, MS / 10);
    assert_eq!((scheduler.piece_bytes(START), scheduler.append_limit()), (None, u64::MAX));
    read_beside_writes_of(&scheduler, 20 * MS);
    assert_eq!(scheduler.piece_bytes(START), Some(128 << 10));
}
