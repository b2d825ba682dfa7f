//! Runs the targets on a stable compiler without libFuzzer: with their seeds and with reproducible mutations of them,
//! each within its memory limit.

use ottla_fuzz::{TARGETS, bound};
use ottla_random::SplitMix;

/// Mutations per seed.
const MUTATIONS: usize = 400;

fn mutate(bytes: &mut Vec<u8>, chance: &mut SplitMix) {
    for _ in 0..=chance.below(4) {
        let at = chance.below(bytes.len());
        match chance.below(6) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at.min(bytes.len()), chance.next_u64() as u8),
            2 => bytes.extend_from_within(at.min(bytes.len())..),
            3 if !bytes.is_empty() => bytes[at] ^= 1 << chance.below(8),
            4 if !bytes.is_empty() => bytes[at] = [0, 0x7f, 0x80, 0xff][chance.below(4)],
            _ if !bytes.is_empty() => bytes[at] = chance.next_u64() as u8,
            _ => bytes.push(chance.next_u64() as u8),
        }
        bytes.truncate(4096);
    }
}

#[test]
fn nothing_panics_and_every_bound_holds() {
    for target in TARGETS {
        let mut chance = SplitMix::new(1);
        let mut seeds = (target.seeds)();
        seeds.push(Vec::new());
        seeds.push(vec![0; 200]);
        for seed in seeds {
            target.execute(&seed);
            for _ in 0..MUTATIONS {
                let mut bytes = seed.clone();
                mutate(&mut bytes, &mut chance);
                target.execute(&bytes);
            }
        }
    }
}

#[test]
fn every_target_is_a_program_of_libfuzzer() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz_targets");
    let mut programs: Vec<String> = std::fs::read_dir(folder)
        .expect("a folder")
        .flatten()
        .filter_map(|entry| entry.path().file_stem()?.to_str().map(str::to_string))
        .collect();
    programs.sort();
    let mut names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
    names.sort_unstable();
    assert_eq!(programs, names);
}

/// Goal: the memory limit detects an allocation whose size was read from the input.
#[test]
fn an_allocation_beyond_the_bound_ends_the_process() {
    const CHILD: &str = "FUZZ_ALLOCATES";
    if std::env::var_os(CHILD).is_some() {
        bound::within(10, 1000, || {
            std::hint::black_box(Vec::<u8>::with_capacity(1041));
        });
        return;
    }
    let program = std::env::current_exe().expect("this program");
    let output = std::process::Command::new(program)
        .args(["--exact", "an_allocation_beyond_the_bound_ends_the_process", "--nocapture"])
        .env(CHILD, "1")
        .output()
        .expect("it can be started");
    assert!(!output.status.success());
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("ALLOCATION: 1041 bytes requested"), "{stderr}");
    let mut held = 0;
    bound::within(10, 1000, || {
        held = std::hint::black_box(Vec::<u8>::with_capacity(900)).capacity()
    });
    assert_eq!(held, 900);
}
