//! The numbers of a filter. Any two can be compared, and the comparison is exact.

use std::cmp::Ordering;

use cel::common::ast::operators::{ADD, DIVIDE, MODULO, MULTIPLY, SUBSTRACT};

#[derive(Debug, Clone, Copy)]
pub(super) enum FilterNumber {
    /// An integer. Dividing two integers drops the remainder, as CEL specifies.
    Integer(i128),
    Decimal(ExactDecimal),
    Double(f64),
}

/// The number `digits / 10^scale`.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExactDecimal {
    pub(super) digits: i128,
    pub(super) scale: u32,
}

/// A double represents every integer up to this one exactly.
const EXACT_INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

impl FilterNumber {
    /// Parses a JSON number. CEL maps it to a double, but an integer that is too large for a double stays exact, because otherwise
    /// two different ids could be equal.
    pub(super) fn of_json(text: &str) -> Option<FilterNumber> {
        let double = text.parse::<f64>().ok().filter(|double| double.is_finite())?;
        let long = (double.abs() > EXACT_INTEGER_MAX).then(|| text.parse().ok()).flatten();
        Some(long.map_or(Self::Double(double), |digits| {
            Self::Decimal(ExactDecimal { digits, scale: 0 })
        }))
    }

    /// `None` if one is NaN.
    pub(super) fn compare(self, other: FilterNumber) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(left), Self::Integer(right)) => Some(left.cmp(&right)),
            (Self::Double(left), Self::Double(right)) => left.partial_cmp(&right),
            // Rounding to doubles keeps the order, so an exact comparison is needed only if the doubles are equal.
            _ => Some(self.double().partial_cmp(&other.double())?.then_with(|| {
                let aligned = self.exact().zip(other.exact()).and_then(|(a, b)| a.aligned(b));
                aligned.map_or(Ordering::Equal, |(left, right, _)| left.cmp(&right))
            })),
        }
    }

    /// `None` if an integer overflows or is divided by zero.
    pub(super) fn calculate(self, operator: &str, other: FilterNumber) -> Option<FilterNumber> {
        let exact = match (self, other) {
            (Self::Integer(left), Self::Integer(right)) => {
                return integer_result(operator, left, right).map(Self::Integer);
            }
            (Self::Decimal(_), _) | (_, Self::Decimal(_)) => self.exact().zip(other.exact()),
            // Large integers, such as nanoseconds since 1970, do not fit into a double exactly.
            (Self::Integer(long), Self::Double(_)) | (Self::Double(_), Self::Integer(long))
                if (long as f64).abs() > EXACT_INTEGER_MAX =>
            {
                self.exact().zip(other.exact())
            }
            _ => None,
        };
        if let Some(result) = exact.and_then(|(left, right)| left.calculate(operator, right)) {
            return Some(Self::Decimal(result));
        }
        let left = self.double();
        let right = other.double();
        Some(Self::Double(match operator {
            ADD => left + right,
            SUBSTRACT => left - right,
            MULTIPLY => left * right,
            MODULO if right == 0.0 => return None,
            MODULO => left % right,
            _ => left / right,
        }))
    }

    /// The nearest double.
    pub(super) fn double(self) -> f64 {
        match self {
            Self::Integer(digits) | Self::Decimal(ExactDecimal { digits, scale: 0 }) => {
                digits as f64
            }
            Self::Double(double) => double,
            // Both sides of this division are exact, so it rounds once.
            Self::Decimal(ExactDecimal { digits, scale: scale @ ..=22 })
                if (digits as f64).abs() <= EXACT_INTEGER_MAX =>
            {
                digits as f64 / 10_i128.pow(scale) as f64
            }
            Self::Decimal(ExactDecimal { digits, scale }) => {
                format!("{digits}e-{scale}").parse().unwrap_or(f64::NAN)
            }
        }
    }

    /// `None` if it has a fraction.
    pub(super) fn whole(self) -> Option<i128> {
        let ExactDecimal { digits, scale } = self.exact()?;
        let unit = 10_i128.checked_pow(scale)?;
        (digits % unit == 0).then(|| digits / unit)
    }

    /// Converts the number to an exact decimal. A double with a fraction is taken as its shortest decimal digits, which are those
    /// that a user would have written.
    fn exact(self) -> Option<ExactDecimal> {
        match self {
            Self::Integer(digits) => Some(ExactDecimal { digits, scale: 0 }),
            Self::Decimal(decimal) => Some(decimal),
            Self::Double(double) if double.fract() == 0.0 && double.abs() < i128::MAX as f64 => {
                Some(ExactDecimal { digits: double as i128, scale: 0 })
            }
            Self::Double(double) => ExactDecimal::parse(&double.to_string()),
        }
    }
}

impl ExactDecimal {
    /// Takes `-12.30`. `None` for other text, and for more than 38 digits.
    pub(super) fn parse(text: &str) -> Option<ExactDecimal> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let fraction = fraction.trim_end_matches('0');
        let digits = [whole, fraction].concat().parse().ok()?;
        let is_plain = whole.ends_with(|last: char| last.is_ascii_digit());
        is_plain.then_some(ExactDecimal { digits, scale: fraction.len().try_into().ok()? })
    }

    /// Scales both decimals to the larger of their scales. Returns the digits of both, and that scale.
    fn aligned(self, other: ExactDecimal) -> Option<(i128, i128, u32)> {
        let scale = self.scale.max(other.scale);
        let raised = |one: Self| one.digits.checked_mul(10_i128.checked_pow(scale - one.scale)?);
        Some((raised(self)?, raised(other)?, scale))
    }

    /// `None` if the result is no exact decimal, so that it must be calculated with doubles.
    fn calculate(self, operator: &str, other: ExactDecimal) -> Option<ExactDecimal> {
        if operator == MULTIPLY {
            let digits = self.digits.checked_mul(other.digits)?;
            return Some(ExactDecimal { digits, scale: self.scale.checked_add(other.scale)? });
        }
        let (left, right, scale) = self.aligned(other)?;
        match operator {
            DIVIDE if left.checked_rem(right)? == 0 => {
                Some(ExactDecimal { digits: left / right, scale: 0 })
            }
            DIVIDE => None,
            _ => integer_result(operator, left, right).map(|digits| ExactDecimal { digits, scale }),
        }
    }
}

fn integer_result(operator: &str, left: i128, right: i128) -> Option<i128> {
    match operator {
        ADD => left.checked_add(right),
        SUBSTRACT => left.checked_sub(right),
        MULTIPLY => left.checked_mul(right),
        MODULO => left.checked_rem(right),
        _ => left.checked_div(right),
    }
}
