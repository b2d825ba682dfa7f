//! Tests of writing a node's log lines to standard output and error.

use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::OnceLock;

use super::*;

#[test]
fn lines_lost_to_a_full_pipe_are_counted_and_reported() {
    static WRITES: OnceLock<OwnedFd> = OnceLock::new();
    let (mut reads, writes) = std::io::pipe().unwrap();
    WRITES.set(writes.into()).unwrap();
    let output = LogOutput::to(|| WRITES.get().unwrap().as_fd());
    let line = format!("{}\n", "x".repeat(PIPE_BYTES - 1));
    let mut fitted = 0;
    while output.lost.load(Ordering::Relaxed) == 0 {
        output.write(&line);
        fitted += 1;
    }
    fitted -= 1;
    (1..10).for_each(|_| output.write("lost\n"));
    let mut first = vec![0; fitted * PIPE_BYTES];
    reads.read_exact(&mut first).unwrap();
    assert_eq!(first, line.repeat(fitted).into_bytes());
    output.write("read again\n");
    let expected =
        "... 10 log lines are missing here: the output could not be written\nread again\n";
    let mut then = vec![0; expected.len()];
    reads.read_exact(&mut then).unwrap();
    assert_eq!(String::from_utf8(then).unwrap(), expected);
}

#[test]
fn writing_to_a_closed_pipe_counts_lost_lines() {
    static WRITES: OnceLock<OwnedFd> = OnceLock::new();
    let (reads, writes) = std::io::pipe().unwrap();
    WRITES.set(writes.into()).unwrap();
    drop(reads);
    let output = LogOutput::to(|| WRITES.get().unwrap().as_fd());
    output.write("one\ntwo\n");
    assert_eq!(output.lost.load(Ordering::Relaxed), 2);
}
