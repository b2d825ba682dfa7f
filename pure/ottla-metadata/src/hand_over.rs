//! A leader's wish that another in-sync or eligible replica leads. It travels in a tagged field of a partition in AlterPartition, beside the
//! unchanged ISR. So a controller of Apache Kafka changes nothing.

use ottla_protocol::RawTaggedField;

const TAG: u32 = 20_312;

/// The content of the field: the successor's id (int32), and 1 if the leader lacks records (int8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeadershipOffer {
    pub successor: i32,
    /// The leader must cut its log back to fetch records anew, so it is neither in sync nor eligible afterwards.
    pub lacks_records: bool,
}

impl LeadershipOffer {
    pub fn field(self) -> RawTaggedField {
        let data = [&self.successor.to_be_bytes()[..], &[u8::from(self.lacks_records)]].concat();
        RawTaggedField { tag: TAG, data: data.into() }
    }

    pub fn read(fields: &[RawTaggedField]) -> Option<LeadershipOffer> {
        let data = &fields.iter().find(|field| field.tag == TAG)?.data;
        let (successor, rest) = data.split_first_chunk()?;
        Some(LeadershipOffer {
            successor: i32::from_be_bytes(*successor),
            lacks_records: *rest.first()? != 0,
        })
    }
}
