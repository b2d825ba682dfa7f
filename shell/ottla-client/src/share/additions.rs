//! Tagged fields that Ottla adds to the messages of share groups. Apache Kafka ignores them.

use ottla_protocol::RawTaggedField;

/// Far above the tags that Kafka gives out. Each message has one addition.
const TAG: u32 = 10_001;

/// In ShareFetch and ShareAcknowledge: the request belongs to no session. Its locks belong to a number, and only time or
/// an acknowledgement ends them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseField {
    pub number: u32,
    /// The leader first checks that nobody has changed the group's offsets.
    pub confirms: bool,
}

impl LeaseField {
    pub fn among(fields: &[RawTaggedField]) -> Option<LeaseField> {
        let (number, rest) = data(fields)?.split_first_chunk()?;
        Some(LeaseField { number: u32::from_be_bytes(*number), confirms: *rest.first()? != 0 })
    }

    pub fn fields(self) -> Vec<RawTaggedField> {
        with([&self.number.to_be_bytes()[..], &[self.confirms.into()]].concat())
    }
}

/// In ShareGroupHeartbeat: a topic that is new to the group starts at its first record, unless the group sets
/// `share.auto.offset.reset`.
pub fn from_beginning() -> Vec<RawTaggedField> {
    with(Vec::new())
}

pub fn is_from_beginning(fields: &[RawTaggedField]) -> bool {
    data(fields).is_some()
}

/// In a partition of the answer to DescribeShareGroupOffsets: the records that were given up. A broker sends it only if
/// the request has the field too, with any number.
pub fn given_up(records: u64) -> Vec<RawTaggedField> {
    with(records.to_be_bytes().to_vec())
}

pub fn given_up_among(fields: &[RawTaggedField]) -> Option<u64> {
    data(fields)?.first_chunk().copied().map(u64::from_be_bytes)
}

fn with(data: Vec<u8>) -> Vec<RawTaggedField> {
    vec![RawTaggedField { tag: TAG, data: data.into() }]
}

fn data(fields: &[RawTaggedField]) -> Option<&[u8]> {
    fields.iter().find(|field| field.tag == TAG).map(|field| &field.data[..])
}
