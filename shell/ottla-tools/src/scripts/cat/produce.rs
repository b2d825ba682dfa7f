//! `kcat -P`. Input is bytes: no encoding and no line end is converted.

use std::io::Read;

use bytes::Bytes;
use ottla_client::ProducerRecord;
use ottla_client::partitioner;
use ottla_protocol::Str;

use crate::scripts::call::{OsAdmin, ScriptCall, note};
use crate::scripts::error::{ScriptError, ScriptOutcome, fail, usage};
use crate::scripts::files;
use crate::scripts::sending::{self, RecordSender};
use crate::text_input::{LINE_BYTES_MAX, split_once};

pub(super) async fn run(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let flags = &call.flags;
    let record = records(call, admin).await?;
    let mut left = super::count(flags)?;
    let (key_end, record_end) = super::delimiters(flags)?;
    if flags.has("l") && flags.words.len() > 1 {
        return usage("-l takes one file");
    }
    let feed = async |outlet: &RecordSender<'_>| {
        if !flags.has("l") && !flags.words.is_empty() {
            for path in &flags.words {
                let value = Bytes::from(files::bytes(path, LINE_BYTES_MAX as u64)?);
                match value.is_empty() {
                    true => note(&format!("% Skipping empty file {path}")),
                    false => outlet.send(record(None, value)).await?,
                }
            }
            return Ok(false);
        }
        let mut file = flags.words.first().map(|path| files::open(path)).transpose()?;
        let mut unfinished = Vec::new();
        let mut has_ended = false;
        while !has_ended && left > 0 {
            let mut piece = Vec::new();
            match &mut file {
                Some(file) => _ = file.take(1 << 16).read_to_end(&mut piece)?,
                None => piece = sending::input(&call.env).await?,
            }
            has_ended = piece.is_empty();
            for text in split(&mut unfinished, piece, &record_end)?.iter().take(left) {
                let (key, value) = split_once(text, &key_end)
                    .map_or((None, &text[..]), |(key, value)| (Some(key), value));
                let key = key.map(|key| text.slice_ref(key));
                outlet.send(record(key, text.slice_ref(value))).await?;
                left -= 1;
                if flags.has("T") {
                    call.write(value);
                }
            }
        }
        Ok(false)
    };
    let mut result = Ok(());
    let sent = sending::send_all(call, admin, feed, |outcome| {
        if let Err(error) = outcome {
            note(&format!("% Delivery failed for message: {error}"));
            result = Err(ScriptError::Exit(1));
        }
    });
    sent.await.and(result)
}

/// Makes a record of a key and a value.
async fn records(
    call: &ScriptCall,
    admin: &OsAdmin,
) -> ScriptOutcome<impl Fn(Option<Bytes>, Bytes) -> ProducerRecord> {
    let flags = &call.flags;
    let topic = Str::from(flags.needed::<String>("t")?);
    let cluster = admin.client().topics(std::slice::from_ref(&topic), true).await?;
    let count = cluster.topic(&topic).map_or(0, |topic| topic.partitions.len()).max(1);
    // A key must go to the same partition as with kcat, whose default hash differs from that of the Java client.
    let place: fn(Option<&[u8]>, usize) -> Option<i32> = match call
        .properties
        .text("partitioner")
        .unwrap_or("consistent_random")
    {
        "consistent_random" => {
            |key, count| key.filter(|key| !key.is_empty()).map(|key| partition_by_crc(key, count))
        }
        "consistent" => |key, count| Some(partition_by_crc(key.unwrap_or_default(), count)),
        "murmur2" => |key, count| Some(partitioner::for_key(key.unwrap_or_default(), count)),
        "murmur2_random" => |_, _| None,
        other => {
            return fail(format!(
                "partitioner={other} is unknown: use consistent, murmur2, or either with _random"
            ));
        }
    };
    let headers = flags.all("H").into_iter().map(|pair| match pair.split_once('=') {
        Some((name, value)) => (Str::copy_from(name), Some(Bytes::from(value.to_owned()))),
        None => (Str::copy_from(pair), None),
    });
    let (headers, fixed_key): (Vec<_>, _) =
        (headers.collect(), flags.get::<String>("k")?.map(Bytes::from));
    let partition = flags.get::<i32>("p")?.filter(|index| *index >= 0);
    let keeps_empty = !flags.has("Z");
    Ok(move |key: Option<Bytes>, value: Bytes| {
        let nullable = |bytes: Bytes| (keeps_empty || !bytes.is_empty()).then_some(bytes);
        let key = key.and_then(nullable).or_else(|| fixed_key.clone());
        let partition = partition.or_else(|| place(key.as_deref(), count));
        ProducerRecord {
            topic: topic.clone(),
            partition,
            key,
            value: nullable(value),
            headers: headers.clone(),
            timestamp: None,
        }
    })
}

pub(crate) fn partition_by_crc(key: &[u8], count: usize) -> i32 {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    (crc.sum() as usize % count) as i32
}

/// Adds a piece of input, and returns the records that it completes, except empty ones. An empty piece ends the input.
fn split(unfinished: &mut Vec<u8>, piece: Vec<u8>, end: &[u8]) -> ScriptOutcome<Vec<Bytes>> {
    if piece.is_empty() {
        let last = Bytes::from(std::mem::take(unfinished));
        return Ok(Vec::from_iter((!last.is_empty()).then_some(last)));
    }
    // Check the limit before appending, because the buffer would otherwise double its capacity for bytes that are rejected anyway.
    let first = end.last().and_then(|last| memchr::memchr(*last, &piece));
    if unfinished.len() + first.map_or(piece.len(), |at| at + 1) > LINE_BYTES_MAX {
        return fail(format!("a record is longer than {} MiB: check -D", LINE_BYTES_MAX >> 20));
    }
    // A delimiter may have begun in the previous piece.
    let mut searched = unfinished.len().saturating_sub(end.len());
    unfinished.extend(piece);
    let mut records = Vec::new();
    let mut start = 0;
    while let Some((before, _)) = split_once(&unfinished[searched..], end) {
        records.push(start..searched + before.len());
        searched += before.len() + end.len();
        start = searched;
    }
    if records.is_empty() {
        return Ok(Vec::new());
    }
    let rest = unfinished.split_off(start);
    let whole = Bytes::from(std::mem::replace(unfinished, rest));
    Ok(records.into_iter().filter(|one| !one.is_empty()).map(|one| whole.slice(one)).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_delimiter_may_span_pieces() {
        for size in 1..12 {
            let mut rest = Vec::new();
            let pieces = b"a;b;;;;c;;;d".chunks(size).chain([&[][..]]);
            let found: Vec<_> = pieces
                .flat_map(|piece| super::split(&mut rest, piece.to_vec(), b";;").unwrap())
                .collect();
            assert_eq!(found, [&b"a;b"[..], b"c", b";d"]);
        }
    }
}
