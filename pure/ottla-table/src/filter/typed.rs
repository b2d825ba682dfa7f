//! The CEL values for the longs, decimals, times and durations that a schema has decoded. Operators treat each as a number, and
//! string functions treat it as its text.

use std::any::Any;

use cel::ExecutionError;
use cel::common::traits::Negator;
use cel::common::types::{CelDouble, CelInt, CelString, CelUInt, Kind, Type};
use cel::common::value::{StaticVal, Val};
use ottla_schema::{QuotedType, calendar};

use super::number::{ExactDecimal, FilterNumber};

#[derive(Debug, Clone)]
pub(super) struct TypedScalar {
    pub(super) kind: QuotedType,
    /// Times and durations count milliseconds, like the timestamp of a record.
    pub(super) number: FilterNumber,
    /// The value's text in the record. `None` for the result of a calculation.
    text: Option<Box<str>>,
}

pub(super) type FieldValue<'a> = Box<dyn Val + 'a>;

static LONG_TYPE: Type = Type::simple_type(Kind::Opaque, "long");
static DECIMAL_TYPE: Type = Type::simple_type(Kind::Opaque, "decimal");
static TIME_TYPE: Type = Type::simple_type(Kind::Opaque, "time");
static DURATION_TYPE: Type = Type::simple_type(Kind::Opaque, "duration");
/// The number of decimal digits from milliseconds down to nanoseconds.
const NANOS_SCALE: u32 = 6;

impl TypedScalar {
    /// `None` if the text is not of that type, or has too many digits.
    pub(super) fn parse(kind: QuotedType, text: &str) -> Option<TypedScalar> {
        let number = match kind {
            QuotedType::Long => FilterNumber::Integer(text.parse().ok()?),
            QuotedType::Decimal => FilterNumber::Decimal(ExactDecimal::parse(text)?),
            QuotedType::Double => FilterNumber::Double(text.parse().ok()?),
            QuotedType::Time => match calendar::nanos_of(text)? {
                nanos if nanos % 1_000_000 == 0 => FilterNumber::Integer(nanos / 1_000_000),
                digits => FilterNumber::Decimal(ExactDecimal { digits, scale: NANOS_SCALE }),
            },
            QuotedType::Duration => {
                let ExactDecimal { digits, scale } = ExactDecimal::parse(text.strip_suffix('s')?)?;
                FilterNumber::Decimal(ExactDecimal { digits: digits.checked_mul(1000)?, scale })
            }
            QuotedType::DecimalBytes => return None,
        };
        Some(TypedScalar { kind, number, text: Some(text.into()) })
    }

    /// The result of `timestamp()`. Its text is its milliseconds.
    pub(super) fn time(text: &str) -> Option<TypedScalar> {
        Some(TypedScalar { text: None, ..TypedScalar::parse(QuotedType::Time, text)? })
    }

    pub(super) fn text(&self) -> String {
        match (&self.text, self.number.whole()) {
            (Some(text), _) => text.to_string(),
            (None, Some(whole)) => whole.to_string(),
            (None, None) => self.number.double().to_string(),
        }
    }

    /// The nearest value among CEL's own types.
    pub(super) fn builtin(&self) -> FieldValue<'static> {
        self.number.whole().and_then(integer).unwrap_or(double(self.number.double()))
    }
}

/// The value of a number that JSON has, or that a calculation has given.
pub(super) fn value_of(number: FilterNumber) -> FieldValue<'static> {
    let typed = |kind| Box::new(TypedScalar { kind, number, text: None }) as FieldValue<'static>;
    match number {
        FilterNumber::Integer(whole) => integer(whole).unwrap_or_else(|| typed(QuotedType::Long)),
        FilterNumber::Decimal(_) => typed(QuotedType::Decimal),
        FilterNumber::Double(number) => double(number),
    }
}

/// `None` for a value that is no number.
pub(super) fn number_of(value: &dyn Val) -> Option<FilterNumber> {
    let any = value.as_any()?;
    if let Some(double) = any.downcast_ref::<CelDouble>() {
        Some(FilterNumber::Double(*double.inner()))
    } else if let Some(int) = any.downcast_ref::<CelInt>() {
        Some(FilterNumber::Integer((*int.inner()).into()))
    } else if let Some(uint) = any.downcast_ref::<CelUInt>() {
        Some(FilterNumber::Integer((*uint.inner()).into()))
    } else {
        any.downcast_ref::<TypedScalar>().map(|typed| typed.number)
    }
}

pub(super) fn text_of<'b>(value: &'b (dyn Val + '_)) -> Option<&'b str> {
    value.downcast_ref::<CelString<'_>>().map(CelString::inner)
}

/// Converts a whole number to a CEL integer. `None` if it does not fit into 64 bits.
pub(super) fn integer(whole: i128) -> Option<FieldValue<'static>> {
    match i64::try_from(whole) {
        Ok(int) => Some(Box::new(CelInt::from(int))),
        Err(_) => Some(Box::new(CelUInt::from(u64::try_from(whole).ok()?))),
    }
}

fn double(number: f64) -> FieldValue<'static> {
    Box::new(CelDouble::from(number))
}

impl Val for TypedScalar {
    fn get_type(&self) -> &Type {
        match self.kind {
            QuotedType::Long => &LONG_TYPE,
            QuotedType::Time => &TIME_TYPE,
            QuotedType::Duration => &DURATION_TYPE,
            _ => &DECIMAL_TYPE,
        }
    }

    fn cel_type() -> &'static Type {
        &DECIMAL_TYPE
    }

    fn as_negator<'b, 'v>(&'b self) -> Option<&'b (dyn Negator + 'v)>
    where
        Self: 'v,
    {
        Some(self)
    }

    fn clone_as_boxed<'v>(&self) -> Box<dyn Val + 'v>
    where
        Self: 'v,
    {
        Box::new(self.clone())
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }
}

impl StaticVal for TypedScalar {}

impl Negator for TypedScalar {
    fn negate<'v>(&self) -> Result<Box<dyn Val + 'v>, ExecutionError>
    where
        Self: 'v,
    {
        let operator = cel::common::ast::operators::MULTIPLY;
        let negated = self.number.calculate(operator, FilterNumber::Integer(-1));
        Ok(value_of(negated.ok_or_else(|| ExecutionError::function_error("-", "it overflows"))?))
    }
}
