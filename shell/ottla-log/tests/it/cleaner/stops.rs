//! Goal: the cleaner removes nothing once compaction is turned off, or if its input is damaged.

use super::*;

fn fill(log: &Log) {
    for number in 0..60u8 {
        append(log, keyed(BatchOptions::default(), &[(number % 7, Some(&[number; 50]))]));
    }
}

#[test]
fn a_round_leaves_no_result_once_compact_has_left_the_policy() {
    for is_finished in [false, true] {
        with_log(1, compacted(), move |env, dir, log| async move {
            fill(&log);
            settle(&env).await;
            let all = consume(&log);
            let mut cleaning = log.clean(&LIMITS).unwrap();
            while is_finished && !cleaning.step().unwrap().is_done {}
            let cleanup_policy = Cleanup { delete: true, compact: false };
            log.set_config(LogConfig { cleanup_policy, retention_ms: -1, ..compacted() });
            assert!(matches!(cleaning.step(), Err(CleaningError::Outdated)));
            drop(cleaning);
            settle(&env).await;
            assert_eq!(consume(&log), all);
            dir.close().await;
            let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
            assert_eq!(consume(&dir.partitions()[0]), all);
        });
    }
}

/// No checksum covers a batch's base offset, so the cleaner must notice the damage by itself.
#[test]
fn a_flipped_bit_in_a_base_offset_ends_the_round() {
    for (batch, bit) in [(5, 4), (5, 64), (0, 2), (7, 8)] {
        with_log(1, compacted(), move |env, dir, log| async move {
            fill(&log);
            let size = log.size_in_bytes() as usize / 60;
            dir.close().await;
            let path = Path::new("/data/t-0/00000000000000000000.log");
            let mut bytes = env.disk().read_file(path, 1 << 20).unwrap();
            bytes[batch * size + 7] ^= bit;
            env.disk().replace_file(path, &bytes).unwrap();
            let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
            let log = dir.partitions().remove(0);
            log.set_config(compacted());
            // The first round after a restart waits for a checkpoint.
            drop(log.clean(&LIMITS));
            settle(&env).await;
            let step = log.clean(&LIMITS).unwrap().step();
            assert!(matches!(step, Err(CleaningError::Damaged(_))), "{batch}, {bit}: {step:?}");
        });
    }
}
