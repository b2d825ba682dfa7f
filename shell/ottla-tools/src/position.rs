//! Positions in a partition: `beginning`, `end`, an offset, `-N` before the end, `@time`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use ottla_admin::{CommandResult, Failure};
use ottla_client::admin::OffsetGoal;
use ottla_client::{Admin, Isolation, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_schema::calendar;

use crate::units;

/// A position whose offset is not yet known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    Beginning,
    End,
    Offset(i64),
    /// This many records before the end.
    BeforeEnd(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Time(i64),
    /// The first record that is at most this many milliseconds old.
    Ago(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        match text {
            "beginning" | "start" | "earliest" => return Ok(Position::Beginning),
            "end" | "latest" => return Ok(Position::End),
            _ => {}
        }
        if let Some(time) = text.strip_prefix('@') {
            return time_position(time);
        }
        match text.parse::<i64>() {
            Ok(offset) if offset >= 0 && !text.starts_with('-') => Ok(Position::Offset(offset)),
            Ok(before) => Ok(Position::BeforeEnd(before.saturating_neg())),
            Err(_) => Err(format!(
                "\"{text}\" is not beginning, end, an offset, -N (N before the end) or @time"
            )),
        }
    }
}

impl Position {
    /// Whether this is an offset that [`find`] has lowered to `found`, the end of a partition.
    pub fn is_beyond(self, found: i64) -> bool {
        matches!(self, Position::Offset(asked) if asked > found)
    }

    /// `flag` is the one that chooses partitions.
    ///
    /// # Errors
    /// If this is an offset beyond the end of a partition. It is most likely a time, or was meant for another partition.
    pub fn refuse_beyond(
        self,
        found: &BTreeMap<TopicPartition, i64>,
        flag: &str,
    ) -> CommandResult<()> {
        match found.iter().find(|(_, offset)| self.is_beyond(**offset)) {
            Some((partition, end)) => Err(Failure::Input(format!(
                "{partition} ends at offset {end}, before this one: write `end`, begin a time with @, or choose partitions with {flag}"
            ))),
            None => Ok(()),
        }
    }

    /// This position in each of the partitions.
    pub fn goals(
        self,
        partitions: &[TopicPartition],
        now_ms: i64,
    ) -> Vec<(TopicPartition, OffsetGoal)> {
        let goal = match self {
            Position::Beginning => OffsetGoal::Beginning,
            Position::End => OffsetGoal::End,
            Position::Offset(offset) => OffsetGoal::Offset(offset),
            Position::BeforeEnd(count) => OffsetGoal::BeforeEnd(count),
            Position::Time(ms) => OffsetGoal::Time(ms),
            Position::Ago(ms) => OffsetGoal::Time(now_ms - ms),
        };
        partitions.iter().map(|partition| (partition.clone(), goal)).collect()
    }
}

/// Finds the offset of a position in each partition. A time after the last record means the end.
pub async fn find(
    admin: &Admin<OsEnv>,
    partitions: &[TopicPartition],
    position: Position,
    isolation: Isolation,
    now_ms: i64,
) -> ottla_client::Result<BTreeMap<TopicPartition, i64>> {
    admin.find_offsets(&position.goals(partitions, now_ms), isolation).await
}

/// The plausible timestamps in milliseconds, from the year 1973 to 5138. A number outside this range probably has another unit.
pub(crate) const USUAL_MS: std::ops::Range<i64> = 100_000_000_000..100_000_000_000_000;

/// Parses a time such as `1700000000000`, `1700000000s`, `2026-11-22`, `2026-11-22T18:00:00Z`, `-90s`, `-15m`, `-1h` or `-2d`.
fn time_position(text: &str) -> Result<Position, String> {
    let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    if let Some(ago) = text.strip_prefix('-') {
        return units::seconds(ago).map(ms).map(Position::Ago);
    }
    let time = match text.parse::<i64>() {
        Ok(number) if number == 0 || USUAL_MS.contains(&number) => Some(number),
        Ok(number) => {
            let when = if number < USUAL_MS.start { "before 1974" } else { "after the year 5000" };
            return Err(format!(
                "as milliseconds since 1970, {number} is {when}. Name its unit: @{number}s or @{number}ms"
            ));
        }
        Err(_) if text.ends_with('s') => {
            units::millis(text).ok().map(ms).filter(|ms| *ms < USUAL_MS.end)
        }
        Err(_) => timestamp_ms(text),
    };
    time.map(Position::Time).ok_or_else(|| {
        format!(
            "\"{text}\" is not a time: write milliseconds since 1970, 2026-11-22T18:00:00Z or -1h"
        )
    })
}

/// Parses a date or time from 1970 on into milliseconds since the epoch. Record filters parse times in the same way.
pub(crate) fn timestamp_ms(text: &str) -> Option<i64> {
    calendar::millis_of(text).filter(|_| text >= "1970")
}

#[cfg(test)]
mod tests;
