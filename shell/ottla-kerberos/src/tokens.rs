//! The tokens of the GSS-API for Kerberos (RFC 4121): those that establish a context, and Wrap tokens.

use picky_krb::messages::{ApRep, ApReq};
use subtle::ConstantTimeEq as _;

use crate::crypto::{Key, KeyUsage};
use crate::messages::{decode, encode};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Sender {
    Initiator,
    Acceptor,
}

/// The type of the checksum that carries the context's flags.
pub(crate) const GSS_CHECKSUM: i64 = 0x8003;
/// The choice of no security layer, and the size 0 for its buffers (RFC 4752, section 3.3).
pub(crate) const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Whether the checksum of an authenticator has the flag for the detection of replays, or that for order (RFC 4121, section 4.1.1).
pub(crate) fn asks_for_sequence(checksum: &[u8]) -> bool {
    const FLAGS_AT: usize = 20;
    const REPLAY_OR_SEQUENCE: u8 = 4 | 8;
    checksum.get(FLAGS_AT).is_none_or(|flags| flags & REPLAY_OR_SEQUENCE != 0)
}

pub(crate) fn request(request: &ApReq) -> Vec<u8> {
    framed(REQUEST_ID, &encode(request))
}

pub(crate) fn parse_request(token: &[u8]) -> Option<ApReq> {
    decode(unframed(REQUEST_ID, token)?)
}

pub(crate) fn reply(reply: &ApRep) -> Vec<u8> {
    framed(REPLY_ID, &encode(reply))
}

pub(crate) fn parse_reply(token: &[u8]) -> Option<ApRep> {
    decode(unframed(REPLY_ID, token)?)
}

/// A Wrap token that is not sealed.
pub(crate) fn wrap(
    key: &Key,
    sender: Sender,
    has_acceptor_key: bool,
    sequence: u32,
    payload: &[u8],
) -> Vec<u8> {
    let flags = if sender == Sender::Acceptor { BY_ACCEPTOR } else { 0 }
        | if has_acceptor_key { ACCEPTOR_SUBKEY } else { 0 };
    let mut header =
        [&[5, 4, flags, 0xff, 0, 0, 0, 0][..], &u64::from(sequence).to_be_bytes()].concat();
    let checksum = key.checksum(sender.usage(), &[payload, &header].concat());
    header[5] = checksum.len() as u8;
    [&header, payload, &checksum].concat()
}

/// The sequence number and the payload of a Wrap token, sealed or not. `None` if it was altered.
pub(crate) fn unwrap(key: &Key, sender: Sender, token: &[u8]) -> Option<(u32, Vec<u8>)> {
    let (header, body) = token.split_first_chunk::<HEADER_BYTES>()?;
    let mut header = *header;
    let [5, 4, flags, 0xff, extra_high, extra_low, rotation_high, rotation_low, .., a, b, c, d] =
        header
    else {
        return None;
    };
    if (flags & BY_ACCEPTOR != 0) != (sender == Sender::Acceptor) {
        return None;
    }
    let extra = usize::from(u16::from_be_bytes([extra_high, extra_low]));
    let mut body = body.to_vec();
    let rotation =
        usize::from(u16::from_be_bytes([rotation_high, rotation_low])).checked_rem(body.len())?;
    body.rotate_left(rotation);
    header[6..8].fill(0);
    let payload = if flags & SEALED != 0 {
        let plain = key.decrypt(sender.usage(), &body)?;
        let filled = plain.strip_suffix(&header)?;
        filled[..filled.len().checked_sub(extra)?].to_vec()
    } else {
        let (payload, checksum) = body.split_at(body.len().checked_sub(extra)?);
        header[4..6].fill(0);
        let expected = key.checksum(sender.usage(), &[payload, &header].concat());
        bool::from(expected.ct_eq(checksum)).then(|| payload.to_vec())?
    };
    Some((u32::from_be_bytes([a, b, c, d]), payload))
}

impl Sender {
    fn usage(self) -> KeyUsage {
        if self == Sender::Acceptor { KeyUsage::AcceptorWrap } else { KeyUsage::InitiatorWrap }
    }
}

/// The frame of RFC 2743, section 3.1.
fn framed(id: [u8; 2], message: &[u8]) -> Vec<u8> {
    let content = [&KERBEROS_OID[..], &id, message].concat();
    let digits = content.len().to_be_bytes();
    let digits = &digits[content.len().leading_zeros() as usize / 8..];
    let count: &[u8] = if content.len() < 0x80 { &[] } else { &[0x80 | digits.len() as u8] };
    [&[APPLICATION_0], count, digits, &content].concat()
}

fn unframed(id: [u8; 2], token: &[u8]) -> Option<&[u8]> {
    let [APPLICATION_0, length, rest @ ..] = token else { return None };
    let content = rest.get(usize::from(length.saturating_sub(0x80))..)?;
    content.strip_prefix(&KERBEROS_OID)?.strip_prefix(&id)
}

const APPLICATION_0: u8 = 0x60;
/// 1.2.840.113554.1.2.2, with its tag and its length.
const KERBEROS_OID: [u8; 11] = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2];
const REQUEST_ID: [u8; 2] = [1, 0];
const REPLY_ID: [u8; 2] = [2, 0];
const HEADER_BYTES: usize = 16;
const BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;
