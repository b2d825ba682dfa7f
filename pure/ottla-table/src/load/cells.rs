//! Turns the text of a CSV cell into JSON. Without a schema it infers the type, but never in a way that loses a digit. With a
//! schema it uses the field's type, and never guesses.

use std::borrow::Cow;

use ottla_schema::{FieldKind, calendar};

use super::options::{DateOrder, DecimalMark, UtcOffset};
use super::quoted;
use crate::json;

/// The way in which a file writes numbers and dates.
pub(super) struct CellRules {
    pub(super) decimal: Option<DecimalMark>,
    /// Whether points may separate thousands, as in `1.234`. So they do in locales with a decimal comma, whose files have semicolons or such numbers.
    pub(super) may_group_by_points: bool,
    pub(super) is_comma_separated: bool,
    pub(super) dates: Option<DateOrder>,
    pub(super) utc_offset: Option<UtcOffset>,
}

/// The outcome for a cell without a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InferredCell {
    Number,
    /// Kept as text, because its value depends on whether the decimal mark is a point or a comma.
    Ambiguous,
    /// Text that looks like a date, but is invalid in the chosen order of day and month, or has a two-digit year.
    BadDate,
    /// Any other text, including digits that would change if they were stored as a number.
    Text,
    Boolean,
    Date,
}

/// A double holds every integer up to this one exactly, and every decimal of 15 digits. That matters because JavaScript and `jq`
/// read every number as a double.
const EXACT_INTEGER_MAX: u64 = (1 << 53) - 1;
const EXACT_DIGITS_MAX: usize = 15;
/// A time in 1973, in milliseconds. Schemas count in milliseconds or smaller units, so a smaller number most likely has another
/// unit.
const USUAL_MILLIS_MIN: i64 = 100_000_000_000;

const NULL_ADVICE: &str = "--null-word names a word that means no value";

impl CellRules {
    /// Writes a cell that no schema describes.
    pub(super) fn write_any(&self, out: &mut String, cell: &str) -> InferredCell {
        if let Some(value) = boolean(cell) {
            out.push_str(value);
            return InferredCell::Boolean;
        }
        let is_numeric = cell.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        let reading = match is_numeric.then(|| self.number(cell)) {
            Some(Ok(Some(number))) if is_exact(&number) => {
                out.push_str(&number);
                return InferredCell::Number;
            }
            Some(Ok(None)) if is_scientific(cell) => {
                out.push_str(cell);
                return InferredCell::Number;
            }
            Some(Err(_)) => InferredCell::Ambiguous,
            _ => InferredCell::Text,
        };
        if is_numeric && reading == InferredCell::Text {
            return self.write_date(out, cell);
        }
        json::push_string(out, cell);
        reading
    }

    /// Writes a text, as ISO 8601 if the user has asked for dates and it is one.
    pub(super) fn write_date(&self, out: &mut String, cell: &str) -> InferredCell {
        let is_version = cell.as_bytes().get(4) == Some(&b'.') && !cell.contains(':');
        let date = if self.dates.is_some() && !is_version { self.date(cell) } else { Ok(None) };
        let (text, reading) = match &date {
            Ok(Some(date)) => (date.as_str(), InferredCell::Date),
            Ok(None) => (cell, InferredCell::Text),
            Err(_) => (cell, InferredCell::BadDate),
        };
        json::push_string(out, text);
        reading
    }

    /// Fails if an invalid date would be valid with day and month swapped, because then the column's other dates are probably
    /// misread too.
    pub(super) fn check_date_order(&self, cell: &str) -> Result<(), String> {
        let (order, name) = match self.dates {
            Some(DateOrder::DayFirst) => (DateOrder::MonthFirst, "mdy"),
            _ => (DateOrder::DayFirst, "dmy"),
        };
        let other = CellRules { dates: Some(order), utc_offset: None, ..*self };
        match other.date(cell) {
            Ok(Some(_)) => Err(format!(
                "{} is a date only with --dates {name}, so earlier dates may have day and month swapped; \
                --text-field keeps a column as it is",
                quoted(cell)
            )),
            _ => Ok(()),
        }
    }

    /// Writes a cell as the schema wants it. A text that is not of that kind stays text, and the schema refuses it.
    pub(super) fn write_typed(
        &self,
        out: &mut String,
        cell: &str,
        kind: FieldKind,
    ) -> Result<(), String> {
        let bare = cell.trim();
        match kind {
            FieldKind::Text => json::push_string(out, cell),
            FieldKind::Any => drop(self.write_any(out, cell)),
            FieldKind::Nested if json::is_valid(bare) => json::push_compact(out, bare),
            FieldKind::Nested => {
                return Err(format!(
                    "{} is not JSON, but the field is a list or an object",
                    quoted(cell)
                ));
            }
            FieldKind::Boolean => out.push_str(match bare.to_ascii_lowercase().as_str() {
                "true" | "t" | "yes" | "y" | "1" | "1.0" => "true",
                "false" | "f" | "no" | "n" | "0" | "0.0" => "false",
                _ => {
                    return Err(format!(
                        "{} is none of true, false, t, f, yes, no, 1 and 0; {NULL_ADVICE}",
                        quoted(cell)
                    ));
                }
            }),
            FieldKind::Number => self.write_number(out, bare)?,
            FieldKind::Integer => self.write_integer(out, bare)?,
            FieldKind::Date | FieldKind::LocalInstant | FieldKind::Instant => {
                self.write_time(out, bare, kind)?;
            }
        }
        Ok(())
    }

    fn write_number(&self, out: &mut String, cell: &str) -> Result<(), String> {
        let (digits, exponent) = cell.split_at(cell.find(['e', 'E']).unwrap_or(cell.len()));
        let number = self.number(digits.strip_prefix('+').unwrap_or(digits))?.map(|number| {
            let (sign, digits) = number.split_at(usize::from(number.starts_with('-')));
            let digits = digits.trim_start_matches('0');
            let zero = if digits.is_empty() || digits.starts_with('.') { "0" } else { "" };
            [sign, zero, digits, exponent].concat()
        });
        match number.filter(|number| json::is_number(number)) {
            Some(number) => out.push_str(&number),
            None if matches!(cell, "NaN" | "Infinity" | "-Infinity") => {
                json::push_string(out, cell)
            }
            None if matches!(cell, "inf" | "Inf") => json::push_string(out, "Infinity"),
            None if matches!(cell, "-inf" | "-Inf") => json::push_string(out, "-Infinity"),
            None if cell == "nan" => json::push_string(out, "NaN"),
            None => return Err(format!("{} is not a number; {NULL_ADVICE}", quoted(cell))),
        }
        Ok(())
    }

    /// Writes a cell as an integer, also if it is spelled as a double: pandas writes `3.0` in an integer column with missing
    /// values, and R writes `1e+05`.
    fn write_integer(&self, out: &mut String, cell: &str) -> Result<(), String> {
        if is_digits(cell) && !cell.starts_with('0') {
            out.push_str(cell);
            return Ok(());
        }
        let start = out.len();
        self.write_number(out, cell)?;
        if out[start..].bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') {
            return Ok(());
        }
        let number = out.split_off(start);
        let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((&number, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let fraction = fraction.trim_end_matches('0');
        let zeros = exponent
            .parse::<u8>()
            .ok()
            .and_then(|shift| usize::from(shift).checked_sub(fraction.len()));
        let integer = zeros
            .and_then(|zeros| [whole, fraction, &"0".repeat(zeros)].concat().parse::<i128>().ok());
        *out += &integer.ok_or_else(|| format!("{} is not an integer", quoted(cell)))?.to_string();
        Ok(())
    }

    /// Normalizes a number: it gets a decimal point and no thousands separators. `None` if the cell is not a number.
    pub(super) fn number<'a>(&self, cell: &'a str) -> Result<Option<Cow<'a, str>>, String> {
        let point = || digits_of(cell, '.', ',');
        let comma = || digits_of(cell, ',', '.');
        let is_ambiguous = match self.decimal {
            Some(DecimalMark::Point) => return Ok(point()),
            Some(DecimalMark::Comma) => return Ok(comma()),
            None if cell.contains(',') => point().or_else(comma).is_some(),
            None => self.may_group_by_points && cell.contains('.') && comma().is_some(),
        };
        match is_ambiguous {
            true => Err(format!(
                "{} depends on the decimal mark; add --decimal comma or --decimal point",
                quoted(cell)
            )),
            false => Ok(point()),
        }
    }

    fn write_time(&self, out: &mut String, cell: &str, kind: FieldKind) -> Result<(), String> {
        // A plain number is ambiguous as a date: a spreadsheet counts days from 1900, and a schema from 1970.
        match cell.parse::<i64>() {
            Ok(_) if kind == FieldKind::Date => {
                return Err(format!(
                    "{} is a number; write a date such as 2026-12-13",
                    quoted(cell)
                ));
            }
            Ok(1..USUAL_MILLIS_MIN) => {
                return Err(format!(
                    "{} seems to count days or seconds; write a time such as 2026-12-13T10:00:00Z",
                    quoted(cell)
                ));
            }
            Ok(_) => {
                json::push_string(out, cell);
                return Ok(());
            }
            Err(_) => {}
        }
        let date = self.date(cell)?;
        if date.is_none() && calendar::nanos_of(cell).is_none() {
            return Err(format!(
                "{} is no date or time such as 2026-12-13T10:00:00Z; {NULL_ADVICE}",
                quoted(cell)
            ));
        }
        let mut text = date.unwrap_or_else(|| cell.to_owned());
        // Spreadsheets and pandas drop the time from a timestamp at midnight, and add midnight to a plain date. Undo both.
        match text.strip_suffix("T00:00:00") {
            Some(date) if kind == FieldKind::Date => text.truncate(date.len()),
            None if kind != FieldKind::Date && !text.contains(':') => text += "T00:00:00",
            _ => {}
        }
        let time = text.split_once('T').map(|(_, time)| time);
        if kind == FieldKind::Instant
            && time.is_some_and(|time| !time.contains(['Z', 'z', '+', '-']))
        {
            let lacking = || {
                format!("{} has no zone; add --utc-offset Z or --utc-offset +01:00", quoted(cell))
            };
            text += &self.utc_offset.as_ref().ok_or_else(lacking)?.0;
        }
        json::push_string(out, &text);
        Ok(())
    }

    /// A date, or a date and a time, as ISO 8601. `None` if the cell is neither.
    fn date(&self, cell: &str) -> Result<Option<String>, String> {
        let (date, time) = cell.split_once([' ', 'T']).unwrap_or((cell, ""));
        let parts: Vec<&str> = date.splitn(4, ['/', '.', '-']).collect();
        let (year, month, day) = match (&parts[..], self.dates) {
            _ if !parts.iter().all(|part| is_digits(part)) => return Ok(None),
            (&[year, month, day], _) if year.len() == 4 => (year, month, day),
            (&[_, _, year], _) if year.len() != 4 => {
                return Err(format!("{} needs a year of four digits", quoted(cell)));
            }
            (&[day, month, year], Some(DateOrder::DayFirst))
            | (&[month, day, year], Some(DateOrder::MonthFirst)) => (year, month, day),
            ([_, _, _], None) => {
                return Err(format!(
                    "{} depends on the order of day and month; add --dates dmy or --dates mdy",
                    quoted(cell)
                ));
            }
            _ => return Ok(None),
        };
        let checked = || {
            let month = time::Month::try_from(month.parse::<u8>().ok()?).ok()?;
            time::Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()
        };
        checked().ok_or_else(|| format!("{} is not a day of the calendar", quoted(cell)))?;
        let time = if time.is_empty() { Some(String::new()) } else { time_of_day(time) };
        Ok(time.map(|time| format!("{year}-{month:0>2}-{day:0>2}{time}")))
    }
}

/// Recognizes a boolean in the spellings of JSON, pandas and Excel.
pub(super) fn boolean(cell: &str) -> Option<&'static str> {
    match cell.as_bytes() {
        b"true" | b"True" | b"TRUE" => Some("true"),
        b"false" | b"False" | b"FALSE" => Some("false"),
        _ => None,
    }
}

/// `9:05`, `9:05 PM`, `09:05:00 UTC` or `09:05:00.5 +01:00` as `T09:05:00`, with the fraction and the zone.
fn time_of_day(text: &str) -> Option<String> {
    let (text, zone) = match text.rsplit_once(' ') {
        Some((clock, "UTC" | "GMT" | "Z")) => (clock, "Z"),
        Some((clock, zone)) if zone.starts_with(['+', '-']) => (clock, zone),
        _ => (text, ""),
    };
    let (clock, half) = match text.rsplit_once(' ') {
        Some((clock, "AM" | "am")) => (clock, Some(0)),
        Some((clock, "PM" | "pm")) => (clock, Some(12)),
        _ => (text, None),
    };
    let (hour, rest) = clock.split_once(':')?;
    let hour = hour.parse::<u8>().ok()?;
    let (minute, rest) = rest.split_at_checked(2)?;
    let is_time = hour <= half.map_or(23, |_| 12)
        && is_digits(minute)
        && rest.bytes().all(|byte| byte.is_ascii_digit() || b":.+-Zz".contains(&byte));
    let seconds = if rest.starts_with(':') { "" } else { ":00" };
    is_time.then(|| {
        format!("T{:02}:{minute}{seconds}{rest}{zone}", half.map_or(hour, |half| hour % 12 + half))
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether the cell is in scientific notation as programs print it, such as `1.5e-05` or `1.2345E+03`. `1e5` does not count,
/// because it may be a code.
fn is_scientific(cell: &str) -> bool {
    let Some((digits, exponent)) = cell.split_once(['e', 'E']) else { return false };
    let whole = digits.trim_start_matches('-').split('.').next().unwrap_or_default();
    matches!(exponent.as_bytes(), [b'+' | b'-', _, _])
        && whole.len() == 1
        && json::is_number(cell)
        && is_exact(digits)
}

/// Normalizes a number that has the decimal mark `mark` and the thousands separator `group`. A no-break space also counts as a
/// separator, and each group after the first must have three digits.
pub(super) fn digits_of(cell: &str, mark: char, group: char) -> Option<Cow<'_, str>> {
    let unsigned = cell.strip_prefix('-').unwrap_or(cell);
    let (whole, fraction) = unsigned.split_once(mark).unwrap_or((unsigned, "0"));
    if !is_digits(fraction) {
        return None;
    }
    if is_digits(whole) {
        return Some(if mark == '.' { cell.into() } else { cell.replace(mark, ".").into() });
    }
    let group = [group, '\u{a0}', '\u{202f}'];
    let mut groups = whole.split(group);
    let first = groups.next().filter(|first| is_digits(first) && first.len() <= 3)?;
    let is_grouped = !first.starts_with('0') && groups.all(|one| one.len() == 3 && is_digits(one));
    is_grouped.then(|| cell.replace(group, "").replace(mark, ".").into())
}

/// Whether every reader of JSON gets these digits back.
fn is_exact(number: &str) -> bool {
    let unsigned = number.strip_prefix('-').unwrap_or(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    if whole.len() > 1 && whole.starts_with('0') || number == "-0" {
        return false;
    }
    if fraction.is_empty() {
        return whole.parse().is_ok_and(|whole: u64| whole <= EXACT_INTEGER_MAX);
    }
    let shortest = unsigned.trim_end_matches('0').trim_end_matches('.');
    // A program that prints a double writes up to 17 digits.
    shortest.len() <= EXACT_DIGITS_MAX
        || unsigned.parse().is_ok_and(|double: f64| double.to_string() == shortest)
}

/// Whether the cell is one of the words that databases, R, pandas or Excel write for a missing value.
pub(super) fn is_null_word(cell: &str) -> bool {
    matches!(
        cell.as_bytes(),
        b"NULL"
            | b"null"
            | br"\N"
            | b"NA"
            | b"N/A"
            | b"n/a"
            | b" "
            | b"#N/A"
            | b"<NA>"
            | b"None"
            | b"NaT"
            | b"NaN"
            | b"nan"
    )
}
