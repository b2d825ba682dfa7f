//! The two tasks of a connection: one writes the frames of requests, the other reads those of responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;

use super::{ResponseWaiters, connection_lost};
use crate::error::{Error, Result};

pub(super) async fn write_frames<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut queue: mpsc::Receiver<Vec<Bytes>>,
    waiting: Arc<ResponseWaiters>,
    address: Arc<str>,
) {
    let mut ended = waiting.ended.subscribe();
    let mut joined = BytesMut::new();
    loop {
        let write_next = async {
            match queue.recv().await {
                Some(frame) => write_frame(&mut writer, frame, &mut joined).await.map(|()| true),
                None => Ok(false),
            }
        };
        let written = tokio::select! {
            biased;
            // A write to a peer that is gone may never end by itself.
            _ = ended.wait_for(|ended| *ended) => return,
            written = write_next => written,
        };
        match written {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => return waiting.fail(connection_lost(&address, &error)),
        }
    }
    let _ = writer.shutdown().await;
}

/// Joins the length field and small chunks into one write. Large chunks (record batches) are written without a copy.
async fn write_frame<W: AsyncWrite + Unpin>(
    writer: &mut W,
    frame: Vec<Bytes>,
    joined: &mut BytesMut,
) -> std::io::Result<()> {
    const JOINED_MAX: usize = 16 << 10;
    let length: usize = frame.iter().map(Bytes::len).sum();
    joined.put_i32(i32::try_from(length).expect("the frame's length was checked"));
    for chunk in frame {
        if chunk.len() <= JOINED_MAX {
            joined.extend_from_slice(&chunk);
            continue;
        }
        writer.write_all(joined).await?;
        joined.clear();
        writer.write_all(&chunk).await?;
    }
    writer.write_all(joined).await?;
    joined.clear();
    if joined.capacity() > JOINED_MAX {
        *joined = BytesMut::new();
    }
    writer.flush().await
}

pub(super) async fn read_frames<R: AsyncRead + Unpin>(
    reader: R,
    waiting: Arc<ResponseWaiters>,
    address: Arc<str>,
) {
    let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
    loop {
        match read_frame(&mut reader, &address, &waiting.arrived_bytes).await {
            Ok((correlation, body)) => waiting.deliver(correlation, body),
            Err(error) => return waiting.fail(error),
        }
    }
}

async fn read_frame<R: AsyncRead + Unpin>(
    reader: &mut R,
    address: &Arc<str>,
    arrived_bytes: &AtomicUsize,
) -> Result<(i32, Bytes)> {
    // The buffer grows in steps of this size. A follower's largest fetch fits in one step, so its records are never copied.
    const STEP: usize = 16 << 20;
    let lost = |error| connection_lost(address, &error);
    let length = reader.read_i32().await.map_err(lost)?;
    let length = match usize::try_from(length) {
        Ok(length) if (4..=FRAME_BYTES_MAX).contains(&length) => length,
        _ => {
            let reason = format!("its answer has an invalid length of {length} bytes");
            return Err(Error::Protocol { address: address.to_string(), reason });
        }
    };
    // Memory grows with the bytes received, not with the announced length.
    let mut body = BytesMut::with_capacity(length.min(STEP));
    while body.len() < length {
        let left = length - body.len();
        if body.len() == body.capacity() {
            body.reserve(left.min(STEP));
        }
        let count = reader.read_buf(&mut (&mut body).limit(left)).await.map_err(lost)?;
        if count == 0 {
            return Err(lost(std::io::ErrorKind::UnexpectedEof.into()));
        }
        arrived_bytes.fetch_add(count, Ordering::Relaxed);
    }
    let correlation = i32::from_be_bytes([body[0], body[1], body[2], body[3]]);
    Ok((correlation, body.freeze()))
}

/// The size of the read buffer. A small response and its length field arrive in one read. Larger responses bypass this buffer.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// Largest response in bytes. Leaves room for a record that exceeds Kafka's own limit on requests.
const FRAME_BYTES_MAX: usize = 256 << 20;
