//! Tests the queue of unsent responses.

use std::io;

use bytes::Bytes;
use ottla_env::sim::{SimDisk, SimFile};
use ottla_env::{Disk, File, OpenOptions};
use proptest::prelude::*;

use super::{NextWrite, Outgoing};
use crate::api::answer::ResponsePart;
use crate::log::FileRange;

/// A range of a file that is filled with `byte`.
fn in_file(byte: u8, size: usize) -> ResponsePart<SimFile> {
    let file = SimDisk::new(1).open("/a".as_ref(), &OpenOptions::read_write_create()).unwrap();
    file.write_all_at(&vec![byte; size + 9], 0).unwrap();
    ResponsePart::File(FileRange::of(file, 5, size))
}

proptest! {
    /// Goal: answers are sent in order, for any chunks and any speed of the socket. Method: the socket accepts at most
    /// `step` bytes per call and rejects every third call. Compare the result with the concatenated answers.
    #[test]
    fn bytes_come_out_in_order(
        answers in proptest::collection::vec(
            proptest::collection::vec((0_usize..5000, any::<bool>()), 0..5), 1..10),
        step in 1_usize..4000,
    ) {
        let mut outgoing = Outgoing::default();
        let mut expected = Vec::new();
        for (index, sizes) in answers.iter().enumerate() {
            let length: usize = sizes.iter().map(|(size, _)| size).sum();
            expected.extend_from_slice(&(length as i32).to_be_bytes());
            expected.resize(expected.len() + length, index as u8);
            let parts = sizes.iter().map(|(size, is_file)| match is_file {
                true if *size > 0 => in_file(index as u8, *size),
                _ => ResponsePart::Bytes(Bytes::from(vec![index as u8; *size])),
            });
            outgoing.push_parts(parts, length);
        }
        prop_assert_eq!(outgoing.bytes(), expected.len());
        let mut taken = Vec::new();
        let mut calls = 0;
        let mut written = 0;
        while !outgoing.is_empty() {
            written += outgoing
                .flush(|next| {
                    calls += 1;
                    if calls % 3 == 0 {
                        return Err(io::ErrorKind::WouldBlock.into());
                    }
                    let all: Vec<u8> = match next {
                        NextWrite::Slices(slices, _) => {
                            slices.iter().flat_map(|slice| slice.to_vec()).collect()
                        }
                        NextWrite::File(range) => range.read().unwrap(),
                    };
                    let count = all.len().min(step);
                    taken.extend_from_slice(&all[..count]);
                    Ok(count)
                })
                .unwrap();
        }
        prop_assert_eq!(written, expected.len());
        prop_assert_eq!(taken, expected);
    }
}
