//! Tests how received bytes are split into requests.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::BytesMut;
use proptest::prelude::*;

use super::super::budget::Budget;
use super::super::pool::{BUFFER_BYTES, BufferPool};
use super::{FrameError, Intake};

const LIMIT: usize = 1 << 20;

fn intake(budget: usize) -> Intake {
    Intake::new(Arc::new(BufferPool::default()), Budget::new(budget))
}

/// Buffer for the next read. These tests never run out of budget.
fn buffer(intake: &mut Intake) -> Result<&mut BytesMut, FrameError> {
    let mut buffer = pin!(intake.buffer(LIMIT));
    match buffer.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(buffer) => buffer,
        Poll::Pending => panic!("the budget is exhausted"),
    }
}

/// Gives `bytes` to the intake in reads of at most `step` bytes.
fn feed(intake: &mut Intake, mut bytes: &[u8], step: usize, frames: &mut Vec<Vec<u8>>) {
    while !bytes.is_empty() {
        let into = buffer(intake).unwrap();
        let free = into.capacity() - into.len();
        assert!(free > 0, "the buffer has space for a read");
        let count = free.min(step).min(bytes.len());
        into.extend_from_slice(&bytes[..count]);
        bytes = &bytes[count..];
        while let Some(frame) = intake.next_frame(LIMIT).unwrap() {
            frames.push(frame.bytes.to_vec());
        }
        intake.release_memory();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    /// Goal: requests are complete and in order, however the network splits the stream.
    #[test]
    fn requests_are_complete_for_any_split(
        sizes in proptest::collection::vec(
            prop_oneof![0_usize..100, 0_usize..10_000, 60_000_usize..300_000], 1..8),
        step in prop_oneof![1000_usize..5000, 50_000_usize..100_000],
    ) {
        let frames: Vec<Vec<u8>> =
            sizes.iter().enumerate().map(|(i, size)| vec![i as u8; *size]).collect();
        let mut stream = Vec::new();
        for frame in &frames {
            stream.extend_from_slice(&(frame.len() as i32).to_be_bytes());
            stream.extend_from_slice(frame);
        }
        let mut intake = intake(usize::MAX);
        let mut seen = Vec::new();
        feed(&mut intake, &stream, step, &mut seen);
        prop_assert_eq!(seen, frames);
        prop_assert!(!intake.is_partial());
        prop_assert_eq!(intake.budget.used(), 0);
    }
}

/// Goal: invalid lengths are rejected as soon as the length field has arrived.
#[test]
fn invalid_lengths_are_rejected() {
    for (prefix, error) in [
        (i32::MIN, FrameError::Negative(i32::MIN)),
        (-1, FrameError::Negative(-1)),
        (i32::MAX, FrameError::TooLarge { announced: i32::MAX as usize, limit: LIMIT }),
    ] {
        let mut intake = intake(0);
        buffer(&mut intake).unwrap().extend_from_slice(&prefix.to_be_bytes());
        assert_eq!(intake.next_frame(LIMIT).err(), Some(error));
        assert_eq!(buffer(&mut intake).err(), Some(error));
    }
}

/// Goal: a large length field allocates no memory. Method: send the largest length and 100 bytes.
#[test]
fn a_length_field_allocates_no_memory() {
    let mut intake = intake(0);
    let into = buffer(&mut intake).unwrap();
    into.extend_from_slice(&(LIMIT as i32).to_be_bytes());
    into.extend_from_slice(&[7; 100]);
    assert!(buffer(&mut intake).unwrap().capacity() <= BUFFER_BYTES);
    intake.release_memory();
    assert!(intake.bytes.capacity() <= 128);
    assert_eq!(intake.bytes.len(), 104);
}

/// Goal: in a stream of large requests, each is read straight into a buffer that it fills.
#[test]
fn a_large_request_is_not_moved_once_its_length_is_known() {
    let mut intake = intake(usize::MAX);
    let request = |length: usize| [&(length as i32).to_be_bytes()[..], &vec![7; length]].concat();
    feed(&mut intake, &request(300_000), 50_000, &mut Vec::new());

    let next = request(900_000);
    let into = buffer(&mut intake).unwrap();
    let first_read = into.capacity();
    assert!(first_read <= 128, "{first_read} bytes would be copied");
    into.extend_from_slice(&next[..first_read]);
    let start = buffer(&mut intake).unwrap().as_ptr();
    assert_eq!(intake.missing_bytes(), next.len() - first_read);
    for piece in next[first_read..].chunks(70_000) {
        let into = buffer(&mut intake).unwrap();
        assert!(into.capacity() <= next.len() + 128);
        into.extend_from_slice(piece);
    }
    let frame = intake.next_frame(LIMIT).unwrap().unwrap();
    assert!(frame.has_own_buffer && frame.bytes.is_unique());
    assert_eq!((frame.bytes.as_ptr(), intake.missing_bytes()), (start.wrapping_add(4), 0));
}
