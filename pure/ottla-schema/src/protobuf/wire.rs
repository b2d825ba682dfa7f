//! Checks Protobuf's binary encoding against a message type, without building the message.
//!
//! Unknown fields are valid, as in every Protobuf library: a newer writer may add them.

use std::collections::BTreeSet;

use prost_reflect::{Cardinality, Kind, MessageDescriptor};

use crate::error::PayloadError;
use crate::framing::take_varint;
use crate::limits::{MAX_JSON_VALUES, MAX_PAYLOAD_DEPTH};

pub(super) fn check_message(
    of: &MessageDescriptor,
    mut payload: &[u8],
) -> Result<(), PayloadError> {
    WireCheck { unpacks_any: true, ..WireCheck::default() }.fields(Some(of), &mut payload, None, 0)
}

/// Checks all but the content of each `Any`. Returns whether the type knows every field.
pub(super) fn check_outline(
    of: &MessageDescriptor,
    mut payload: &[u8],
) -> Result<bool, PayloadError> {
    let mut check = WireCheck::default();
    check.fields(Some(of), &mut payload, None, 0).map(|()| !check.has_unknown_fields)
}

/// One occurrence of a field in a payload. Its default value stands for the zero value of every type.
#[derive(Clone, Copy, Default)]
pub(super) struct WireField<'a> {
    pub(super) number: u32,
    wire_type: u8,
    /// The encoded value, without the field's tag and length prefix.
    pub(super) bytes: &'a [u8],
}

impl<'a> WireField<'a> {
    pub(super) fn sized(bytes: &'a [u8]) -> Self {
        Self { number: 0, wire_type: SIZED as u8, bytes }
    }

    pub(super) fn wire_type(self) -> u64 {
        self.wire_type.into()
    }

    /// The bits of a number of any kind.
    pub(super) fn bits(mut self) -> u64 {
        match self.wire_type() {
            VARINT => take_varint(&mut self.bytes).unwrap_or(0),
            _ => self.bytes.iter().take(8).rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte)),
        }
    }
}

/// Appends the fields of an already checked message to `found`, and subtracts their number from `fields_left`.
pub(super) fn split_fields<'a>(
    mut bytes: &'a [u8],
    found: &mut Vec<WireField<'a>>,
    fields_left: &mut usize,
) -> Result<(), PayloadError> {
    while !bytes.is_empty() {
        *fields_left = fields_left.checked_sub(1).ok_or_else(|| {
            PayloadError::new(format_args!("the payload has over {MAX_JSON_VALUES} fields"))
        })?;
        let key = varint(&mut bytes)?;
        let field = match key & 7 {
            GROUP_START => WireField {
                bytes: take_group(&mut bytes)?,
                wire_type: GROUP_START as u8,
                number: 0,
            },
            wire_type => take_packed(wire_type, &mut bytes)?,
        };
        found.push(WireField { number: (key >> 3) as u32, ..field });
    }
    Ok(())
}

/// Reads one value of a packed repeated field, which has no tag of its own.
pub(super) fn take_packed<'a>(
    wire_type: u64,
    bytes: &mut &'a [u8],
) -> Result<WireField<'a>, PayloadError> {
    take(wire_type, bytes).map(|bytes| WireField { number: 0, wire_type: wire_type as u8, bytes })
}

fn take_group<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], PayloadError> {
    let whole = *bytes;
    let mut open = 1;
    loop {
        let length = whole.len() - bytes.len();
        match varint(bytes)? & 7 {
            GROUP_START => open += 1,
            GROUP_END if open == 1 => return Ok(&whole[..length]),
            GROUP_END => open -= 1,
            wire_type => drop(take(wire_type, bytes)?),
        }
    }
}

const VARINT: u64 = 0;
const EIGHT_BYTES: u64 = 1;
pub(super) const SIZED: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FOUR_BYTES: u64 = 5;

#[derive(Default)]
struct WireCheck {
    unpacks_any: bool,
    has_unknown_fields: bool,
    /// The number of required fields of the proto2 types seen last, so that a long list does not count them for each item.
    required: Vec<(MessageDescriptor, usize)>,
}

impl WireCheck {
    /// Reads to the end of `bytes`, or to the end of the group with the number `group`.
    fn fields(
        &mut self,
        of: Option<&MessageDescriptor>,
        bytes: &mut &[u8],
        group: Option<u64>,
        depth: usize,
    ) -> Result<(), PayloadError> {
        if depth >= MAX_PAYLOAD_DEPTH {
            return Err(PayloadError::new(format_args!(
                "messages nest deeper than {MAX_PAYLOAD_DEPTH} levels"
            )));
        }
        let whole = *bytes;
        let mut required = BTreeSet::new();
        while group.is_some() || !bytes.is_empty() {
            let key = varint(bytes)?;
            let number = key >> 3;
            let wire_type = key & 7;
            if wire_type == GROUP_END && group == Some(number) {
                break;
            }
            if !(1..1 << 29).contains(&number) {
                return Err(PayloadError::new(format_args!("{number} is not a field number")));
            }
            if let Some(field) = of.and_then(|of| of.get_field(number as u32)) {
                required.extend(
                    (field.cardinality() == Cardinality::Required).then_some(field.number()),
                );
                let value =
                    self.value(&field.kind(), field.is_list(), field.is_group(), key, bytes, depth);
                value.map_err(|error| error.in_field(field.name()))?;
            } else if let Some(field) = of.and_then(|of| of.get_extension(number as u32)) {
                let value =
                    self.value(&field.kind(), field.is_list(), field.is_group(), key, bytes, depth);
                value.map_err(|error| error.in_field(field.full_name()))?;
            } else if wire_type == GROUP_START {
                self.has_unknown_fields = true;
                self.fields(None, bytes, Some(number), depth + 1)?;
            } else {
                self.has_unknown_fields = true;
                take(wire_type, bytes).map_err(|error| error.in_field(&format!("#{number}")))?;
            }
        }
        match of {
            Some(of) if self.unpacks_any && of.full_name() == "google.protobuf.Any" => {
                self.packed_message(of, whole, depth)
            }
            Some(of) => self.check_required(of, &required),
            None => Ok(()),
        }
    }

    fn value(
        &mut self,
        kind: &Kind,
        is_list: bool,
        is_group: bool,
        key: u64,
        bytes: &mut &[u8],
        depth: usize,
    ) -> Result<(), PayloadError> {
        let found = key & 7;
        let wanted = if is_group { GROUP_START } else { kind.wire_type() as u64 };
        if found == SIZED && is_list && matches!(wanted, VARINT | FOUR_BYTES | EIGHT_BYTES) {
            let mut packed = take(SIZED, bytes)?;
            while !packed.is_empty() {
                take(wanted, &mut packed)?;
            }
            return Ok(());
        }
        match kind {
            _ if found != wanted => Err(PayloadError::new(format_args!(
                "the value has wire type {found}, but the schema wants {wanted}"
            ))),
            Kind::Message(of) if is_group => {
                self.fields(Some(of), bytes, Some(key >> 3), depth + 1)
            }
            Kind::Message(of) => self.fields(Some(of), &mut take(SIZED, bytes)?, None, depth + 1),
            Kind::String => std::str::from_utf8(take(SIZED, bytes)?)
                .map(drop)
                .map_err(|_| PayloadError::new("the string is not UTF-8")),
            _ => take(found, bytes).map(drop),
        }
    }

    /// Checks the message inside an `Any`. Its nesting counts against the depth limit here, because consumers unpack an `Any`
    /// without a limit of their own.
    fn packed_message(
        &mut self,
        any: &MessageDescriptor,
        mut bytes: &[u8],
        depth: usize,
    ) -> Result<(), PayloadError> {
        let mut url: &[u8] = &[];
        let mut value: &[u8] = &[];
        while !bytes.is_empty() {
            let key = varint(&mut bytes)?;
            match (key >> 3, take(key & 7, &mut bytes)?) {
                (1, part) => url = part,
                (2, part) => value = part,
                _ => {}
            }
        }
        let name = std::str::from_utf8(url).ok().and_then(|url| url.rsplit('/').next());
        match name.and_then(|name| any.parent_pool().get_message_by_name(name)) {
            Some(of) => self.fields(Some(&of), &mut value, None, depth + 1),
            None => Ok(()),
        }
    }

    fn check_required(
        &mut self,
        of: &MessageDescriptor,
        seen: &BTreeSet<u32>,
    ) -> Result<(), PayloadError> {
        if of.parent_file_descriptor_proto().syntax() == "proto3" {
            return Ok(());
        }
        let required = || of.fields().filter(|field| field.cardinality() == Cardinality::Required);
        let count = self
            .required
            .iter()
            .find(|(known, _)| known == of)
            .map(|(_, count)| *count)
            .unwrap_or_else(|| {
                self.required.truncate(63);
                self.required.insert(0, (of.clone(), required().count()));
                self.required[0].1
            });
        match (count > seen.len())
            .then(|| required().find(|field| !seen.contains(&field.number())))
            .flatten()
        {
            Some(missing) => {
                Err(PayloadError::new("the required field is missing").in_field(missing.name()))
            }
            None => Ok(()),
        }
    }
}

fn take<'a>(wire_type: u64, bytes: &mut &'a [u8]) -> Result<&'a [u8], PayloadError> {
    let length = match wire_type {
        VARINT => {
            let mut rest = *bytes;
            varint(&mut rest).map(|_| bytes.len() - rest.len())?
        }
        EIGHT_BYTES => 8,
        FOUR_BYTES => 4,
        SIZED => usize::try_from(varint(bytes)?).unwrap_or(usize::MAX),
        other => {
            return Err(PayloadError::new(format_args!("wire type {other} is not valid here")));
        }
    };
    let left = bytes.len();
    bytes.split_off(..length).ok_or_else(|| {
        PayloadError::new(format_args!("the value needs {length} bytes, but only {left} are left"))
    })
}

fn varint(bytes: &mut &[u8]) -> Result<u64, PayloadError> {
    take_varint(bytes)
        .ok_or_else(|| PayloadError::new("the payload ends early, or a number has over 64 bits"))
}
