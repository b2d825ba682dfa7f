//! Protocol messages. The first two bytes choose the message and the third its version; the body follows.

use bytes::Bytes;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Message, Request, decode_exact, encode_to_bytes};

use crate::FuzzTarget;

/// The memory allowance. A decoded structure takes up to forty times its encoding, a growing array briefly exists twice, and two
/// structures are compared.
const STRUCTURES: usize = 2 << 20;

/// Requests of every API and version.
pub const REQUEST: FuzzTarget =
    FuzzTarget { name: "request", constant: STRUCTURES, run: request, seeds: requests };
/// Responses of every API and version.
pub const RESPONSE: FuzzTarget =
    FuzzTarget { name: "response", constant: STRUCTURES, run: response, seeds: responses };
/// All messages and records, including those that no request carries.
pub const RECORD: FuzzTarget =
    FuzzTarget { name: "record", constant: STRUCTURES, run: record, seeds: records };

fn request(data: &[u8]) {
    let [high, low, byte, body @ ..] = data else { return };
    let Some(key) = ApiKey::from_i16(i16::from_be_bytes([*high, *low])) else { return };
    macro_rules! each {
        ($request:ident) => {
            if key == <$request as Request>::KEY {
                return message::<$request>(version::<$request>(*byte), body);
            }
        };
    }
    ottla_protocol::for_each_request!(each);
}

fn response(data: &[u8]) {
    let [high, low, byte, body @ ..] = data else { return };
    let Some(key) = ApiKey::from_i16(i16::from_be_bytes([*high, *low])) else { return };
    macro_rules! each {
        ($request:ident) => {
            if key == <$request as Request>::KEY {
                type Response = <$request as Request>::Response;
                return message::<Response>(version::<Response>(*byte), body);
            }
        };
    }
    ottla_protocol::for_each_request!(each);
}

fn record(data: &[u8]) {
    let [high, low, byte, body @ ..] = data else { return };
    let chosen = u16::from_be_bytes([*high, *low]);
    let mut number = 0u16;
    macro_rules! each {
        ($message:ident) => {
            if number == chosen {
                return message::<$message>(version::<$message>(*byte), body);
            }
            number += 1;
        };
    }
    ottla_protocol::for_each_message!(each);
    let _ = number;
}

/// Decodes a message. If that works, encoding and decoding it again must give the same message.
fn message<M: Message + PartialEq>(version: i16, body: &[u8]) {
    let Ok(value) = decode_exact::<M>(Bytes::copy_from_slice(body), version) else { return };
    let written = encode_to_bytes(&value, version).expect("a decoded message can be encoded");
    let again: M =
        decode_exact(written.clone(), version).expect("an encoded message can be decoded");
    // A NaN is not equal to itself, so compare the bytes too.
    assert!(again == value || encode_to_bytes(&again, version).as_ref() == Ok(&written));
    drop(value);
    assert_eq!(encode_to_bytes(&again, version), Ok(written));
}

/// The version that a byte chooses among those of `M`.
fn version<M: Message>(byte: u8) -> i16 {
    let count = (M::VERSIONS.end() - M::VERSIONS.start() + 1) as u8;
    M::VERSIONS.start() + i16::from(byte % count)
}

/// The default message in its newest version, after the three bytes that choose it.
fn seed<M: Message>(number: u16, seeds: &mut Vec<Vec<u8>>) {
    let newest = (M::VERSIONS.end() - M::VERSIONS.start()) as u8;
    if let Ok(body) = encode_to_bytes(&M::default(), *M::VERSIONS.end()) {
        let mut bytes = number.to_be_bytes().to_vec();
        bytes.push(newest);
        bytes.extend_from_slice(&body);
        seeds.push(bytes);
    }
}

fn requests() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    macro_rules! each {
        ($request:ident) => {
            seed::<$request>(<$request as Request>::KEY as i16 as u16, &mut seeds);
        };
    }
    ottla_protocol::for_each_request!(each);
    seeds
}

fn responses() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    macro_rules! each {
        ($request:ident) => {
            seed::<<$request as Request>::Response>(
                <$request as Request>::KEY as i16 as u16,
                &mut seeds,
            );
        };
    }
    ottla_protocol::for_each_request!(each);
    seeds
}

fn records() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    let mut number = 0u16;
    macro_rules! each {
        ($message:ident) => {
            seed::<$message>(number, &mut seeds);
            number += 1;
        };
    }
    ottla_protocol::for_each_message!(each);
    let _ = number;
    seeds
}
