//! The operators and functions that a compiled filter calls in place of CEL's own.
//!
//! CEL says that values of different types are not equal. A filter with `zip == "50667"` on numbers would then silently match
//! nothing. So such a comparison is an error here, and its record is reported as one that the filter could not evaluate.
//!
//! A "typed value" is a long, decimal, time or duration from a schema, which the record's JSON shows as a string.

use std::cmp::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use cel::common::ast::operators::{
    ADD, DIVIDE, EQUALS, GREATER, GREATER_EQUALS, IN, LESS, LESS_EQUALS, MODULO, MULTIPLY,
    NOT_EQUALS, SUBSTRACT,
};
use cel::common::types::{
    BYTES_TYPE, CelBool, CelBytes, CelInt, CelList, CelMap, CelNull, CelString, CelUInt, DYN_TYPE,
    STRING_TYPE,
};
use cel::common::value::{CowVal, Val};
use cel::{DeclarationError, Env, ExecutionError};
use ottla_schema::QuotedType;

use super::cost;
use super::fields::unset_mark;
use super::number::FilterNumber;
use super::typed::{self, TypedScalar, number_of, text_of};

pub(super) const COMPARISONS: [&str; 7] =
    [EQUALS, NOT_EQUALS, LESS, LESS_EQUALS, GREATER, GREATER_EQUALS, IN];
pub(super) const ARITHMETIC: [&str; 5] = [ADD, SUBSTRACT, MULTIPLY, DIVIDE, MODULO];

/// Charges the size of its argument to the step limit.
pub(super) const SPEND: &str = "@spend";
/// `has` for a field of a computed value.
pub(super) const HAS: &str = "@has";
/// A division that keeps the fraction of two integers.
pub(super) const RATIO: &str = "@ratio";
/// These three functions convert a typed value for one of CEL's functions: to its text, to a number, or to an integer if it is
/// whole.
pub(super) const AS_TEXT: &str = "@text";
pub(super) const AS_NUMBER: &str = "@number";
pub(super) const AS_INDEX: &str = "@position";
/// Kafbat's `base64.decode` and `base64.encode`.
pub(super) const BASE64: [&str; 2] = ["@base64.decode", "@base64.encode"];
/// The function names in errors about operands. The messages of such errors need no further explanation.
pub(super) const EVAL_ERROR: &str = "@unfit";
pub(super) const NULL: &str = "@null";

pub(super) const NO_TIME: &str = "write a time as 2026-11-22 or 2026-11-22T18:00:00Z";

/// Numbers that people write for a time: a year, days, 202611, 20261122, seconds, microseconds and nanoseconds. As milliseconds, they
/// are a few weeks of 1970, or far in the future.
pub(super) fn is_other_time_unit(number: f64) -> bool {
    [1900.0..2200.0, 1e4..5e4, 19e4..22e4, 19e6..22e6, 9e8..5e9, 9e14..5e15, 9e17..5e18]
        .iter()
        .any(|range| range.contains(&number))
}

pub(super) const NO_MILLISECONDS: &str = "a time counts milliseconds since 1970, and this number seems to have another unit; convert it, or write timestamp(\"2026-11-22\")";

type Arguments<'b, 'v> = Vec<CowVal<'b, 'v>>;
type FunctionOutcome<'b, 'v> = Result<CowVal<'b, 'v>, ExecutionError>;

/// The name of our function for an operator.
pub(super) fn name_of(operator: &str) -> String {
    format!("@{operator}")
}

pub(super) fn environment() -> Result<Env, DeclarationError> {
    let mut env = Env::stdlib();
    env.add_extension(cel::extensions::strings)?;
    env.add_overload(SPEND, SPEND, vec![DYN_TYPE], spend)?;
    env.add_overload(AS_TEXT, AS_TEXT, vec![DYN_TYPE], as_text)?;
    env.add_overload(AS_NUMBER, AS_NUMBER, vec![DYN_TYPE], as_number)?;
    env.add_overload(AS_INDEX, AS_INDEX, vec![DYN_TYPE], as_index)?;
    env.add_overload(HAS, HAS, vec![DYN_TYPE, STRING_TYPE], has)?;
    env.add_overload(RATIO, RATIO, vec![DYN_TYPE, DYN_TYPE], ratio)?;
    env.add_overload(BASE64[0], BASE64[0], vec![STRING_TYPE], base64_decode)?;
    env.add_overload(BASE64[1], BASE64[1], vec![BYTES_TYPE], base64_encode)?;
    env.add_overload("timestamp", "timestamp", vec![DYN_TYPE], timestamp)?;
    for operator in COMPARISONS {
        let name = name_of(operator);
        env.add_overload_with(&name, &name, vec![DYN_TYPE, DYN_TYPE], move |both| {
            let holds = compare(operator, both[0].as_ref(), both[1].as_ref())?;
            Ok(CowVal::owned(CelBool::from(holds)))
        })?;
    }
    for operator in ARITHMETIC {
        let name = name_of(operator);
        env.add_overload_with(&name, &name, vec![DYN_TYPE, DYN_TYPE], move |both| {
            calculate(operator, &both)
        })?;
    }
    Ok(env)
}

fn compare(operator: &str, left: &dyn Val, right: &dyn Val) -> Result<bool, ExecutionError> {
    let has_other_unit = |time: &dyn Val, number: &dyn Val| {
        time.downcast_ref::<TypedScalar>().is_some_and(|typed| typed.kind == QuotedType::Time)
            && number
                .downcast_ref::<TypedScalar>()
                .is_none_or(|typed| typed.kind != QuotedType::Time)
            && number_of(number).is_some_and(|number| is_other_time_unit(number.double()))
    };
    if has_other_unit(left, right) || has_other_unit(right, left) {
        return Err(ExecutionError::function_error(EVAL_ERROR, NO_MILLISECONDS));
    }
    let wanted: &[Ordering] = match operator {
        EQUALS => return equals(operator, left, right),
        NOT_EQUALS => return equals(operator, left, right).map(|is_equal| !is_equal),
        IN => return contains(right, left),
        LESS => &[Ordering::Less],
        LESS_EQUALS => &[Ordering::Less, Ordering::Equal],
        GREATER => &[Ordering::Greater],
        _ => &[Ordering::Greater, Ordering::Equal],
    };
    let order = order(left, right).ok_or_else(|| unfit(operator, left, right))?;
    Ok(order.is_some_and(|order| wanted.contains(&order)))
}

/// Compares two values. Returns `None` if their types cannot be ordered, and `Some(None)` if one is NaN.
fn order(left: &dyn Val, right: &dyn Val) -> Option<Option<Ordering>> {
    match (number_of(left), number_of(right)) {
        (Some(left), Some(right)) => Some(left.compare(right)),
        (Some(_), None) => order_with_text(left.downcast_ref()?, text_of(right)?),
        (None, Some(_)) => {
            Some(order_with_text(right.downcast_ref()?, text_of(left)?)?.map(Ordering::reverse))
        }
        (None, None) => left.as_comparer()?.compare(right).ok().map(Some),
    }
}

/// Compares a typed value, such as a time or a decimal, with a string literal, by parsing the literal as that type. Users write
/// such values as strings, because records show them so.
fn order_with_text(typed: &TypedScalar, text: &str) -> Option<Option<Ordering>> {
    let is_year_or_month = matches!(
        text.as_bytes(),
        [b'0'..=b'9', _, _, b'0'..=b'9'] | [b'0'..=b'9', _, _, _, b'-', _, b'0'..=b'9']
    );
    let other = match typed.kind {
        QuotedType::Time if is_year_or_month => {
            TypedScalar::parse(typed.kind, format!("{text}-01-01").get(..10)?)
        }
        kind => TypedScalar::parse(kind, text),
    };
    Some(typed.number.compare(other?.number))
}

fn equals(operator: &str, left: &dyn Val, right: &dyn Val) -> Result<bool, ExecutionError> {
    if let Some(order) = order(left, right) {
        return Ok(order == Some(Ordering::Equal));
    }
    if let (Some(left), Some(right)) =
        (left.downcast_ref::<CelList<'_>>(), right.downcast_ref::<CelList<'_>>())
    {
        let pairs = left.inner().iter().zip(right.inner());
        let each = pairs.map(|(left, right)| equals(operator, left.as_ref(), right.as_ref()));
        return Ok(left.inner().len() == right.inner().len() && all(each)?);
    }
    if let (Some(map), Some(other), Some(index)) =
        (left.downcast_ref::<CelMap<'_>>(), right.downcast_ref::<CelMap<'_>>(), right.as_indexer())
    {
        let each = map.inner().iter().map(|(key, value)| match index.get(key.inner()) {
            Ok(found) => equals(operator, value.as_ref(), found.as_ref()),
            Err(_) => Ok(false),
        });
        return Ok(map.inner().len() == other.inner().len() && all(each)?);
    }
    match is_null(left) || is_null(right) || left.get_type().name() == right.get_type().name() {
        true => Ok(left.equals(right)),
        false => Err(unfit(operator, left, right)),
    }
}

/// As with `&&`, the result is false if any item is false, even if others fail. So the order of a map's entries does not matter.
fn all(each: impl Iterator<Item = Result<bool, ExecutionError>>) -> Result<bool, ExecutionError> {
    let mut outcome = Ok(true);
    for one in each {
        match one {
            Ok(true) => {}
            Ok(false) => return one,
            Err(_) => outcome = one,
        }
    }
    outcome
}

/// A list of mixed types is fine if one of its items has the type of the sought value.
fn contains(container: &dyn Val, needle: &dyn Val) -> Result<bool, ExecutionError> {
    if let Some(map) = container.downcast_ref::<CelMap<'_>>() {
        let whole = number_of(needle).and_then(FilterNumber::whole).and_then(typed::integer);
        let key = whole.as_deref().unwrap_or(needle);
        if container.as_container().is_some_and(|map| map.contains(key) == Ok(true)) {
            return Ok(true);
        }
        return is_among(needle, map.inner().keys().map(|key| key.inner()));
    }
    let list = container.downcast_ref::<CelList<'_>>();
    let list = list.ok_or_else(|| unfit(IN, needle, container))?;
    is_among(needle, list.inner().iter().map(|item| item.as_ref() as &dyn Val))
}

fn is_among<'a>(
    needle: &dyn Val,
    items: impl Iterator<Item = &'a (dyn Val + 'a)>,
) -> Result<bool, ExecutionError> {
    let mut mismatch = None;
    let mut has_own_type = false;
    for item in items {
        match equals(IN, needle, item) {
            Ok(true) => return Ok(true),
            Ok(false) => has_own_type |= !is_null(item),
            Err(error) => mismatch = Some(error),
        }
    }
    mismatch.filter(|_| !has_own_type).map_or(Ok(false), Err)
}

fn calculate<'b, 'v>(operator: &str, both: &[CowVal<'b, 'v>]) -> FunctionOutcome<'b, 'v> {
    let left = both[0].as_ref();
    let right = both[1].as_ref();
    let (Some(one), Some(other)) = (number_of(left), number_of(right)) else {
        let adder = left.as_adder().filter(|_| operator == ADD);
        let sum = adder.and_then(|adder| Some(adder.add(right).ok()?.into_owned()));
        return sum.map(CowVal::Owned).ok_or_else(|| unfit(operator, left, right));
    };
    let are_both = |kind: fn(&dyn Val) -> bool| kind(left) && kind(right);
    let result = one.calculate(operator, other).and_then(|result| match result {
        FilterNumber::Integer(whole) if are_both(|one| one.downcast_ref::<CelInt>().is_some()) => {
            Some(CowVal::owned(CelInt::from(i64::try_from(whole).ok()?)))
        }
        FilterNumber::Integer(whole) if are_both(|one| one.downcast_ref::<CelUInt>().is_some()) => {
            Some(CowVal::owned(CelUInt::from(u64::try_from(whole).ok()?)))
        }
        result => Some(CowVal::Owned(typed::value_of(result))),
    });
    let fault = || format!("{} overflows, or divides by zero", sign_of(operator));
    result.ok_or_else(|| ExecutionError::function_error(EVAL_ERROR, fault()))
}

fn ratio<'b, 'v>(both: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    match (number_of(both[0].as_ref()), number_of(both[1].as_ref())) {
        (Some(FilterNumber::Integer(left)), Some(FilterNumber::Integer(right)))
            if left.checked_rem(right).is_some_and(|rest| rest != 0) =>
        {
            Ok(CowVal::Owned(typed::value_of(FilterNumber::Double(left as f64 / right as f64))))
        }
        _ => calculate(DIVIDE, &both),
    }
}

fn has<'b, 'v>(both: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let map = both[0].downcast_ref::<CelMap<'_>>().and_then(|map| map.as_container());
    let contains =
        |name: String| map.is_some_and(|map| map.contains(&CelString::from(name)) == Ok(true));
    let name = text_of(both[1].as_ref()).unwrap_or_default();
    Ok(CowVal::owned(CelBool::from(contains(name.to_owned()) && !contains(unset_mark(name)))))
}

fn is_null(value: &dyn Val) -> bool {
    value.downcast_ref::<CelNull>().is_some()
}

fn sign_of(operator: &str) -> &str {
    operator.trim_matches(['_', '@'])
}

fn unfit(operator: &str, left: &dyn Val, right: &dyn Val) -> ExecutionError {
    let [left_type, right_type] = [left.get_type().name(), right.get_type().name()];
    ExecutionError::function_error(
        if is_null(left) || is_null(right) { NULL } else { EVAL_ERROR },
        format!("{} does not take {left_type} and {right_type}", sign_of(operator)),
    )
}

fn spend<'b, 'v>(mut arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let paid = arguments
        .pop()
        .filter(|value| cost::spend(0) && cost::spend(cost::size_of(value.as_ref())));
    paid.ok_or(ExecutionError::Interrupted)
}

fn as_text<'b, 'v>(mut arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let value = arguments.remove(0);
    let text = value.downcast_ref::<TypedScalar>().map(TypedScalar::text);
    Ok(text.map_or(value, |text| CowVal::owned(CelString::from(text))))
}

fn as_number<'b, 'v>(mut arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let value = arguments.remove(0);
    let builtin = value.downcast_ref::<TypedScalar>().map(TypedScalar::builtin);
    match builtin {
        Some(builtin) => Ok(CowVal::Owned(builtin)),
        None => Ok(value),
    }
}

fn as_index<'b, 'v>(mut arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let value = arguments.remove(0);
    let whole = number_of(value.as_ref()).and_then(FilterNumber::whole).and_then(typed::integer);
    match whole {
        Some(whole) => Ok(CowVal::Owned(whole)),
        None => Ok(value),
    }
}

fn timestamp<'b, 'v>(mut arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let value = arguments.remove(0);
    if value.downcast_ref::<TypedScalar>().is_some_and(|typed| typed.kind == QuotedType::Time) {
        return Ok(value);
    }
    let time = text_of(value.as_ref()).and_then(TypedScalar::time);
    time.map(CowVal::owned).ok_or_else(|| ExecutionError::function_error("timestamp", NO_TIME))
}

/// Also accepts the URL-safe alphabet and missing padding, as in JSON Web Tokens.
fn base64_decode<'b, 'v>(arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let text = text_of(arguments[0].as_ref()).unwrap_or_default().trim_end_matches('=');
    let bytes = STANDARD_NO_PAD.decode(text.replace('-', "+").replace('_', "/"));
    let bytes =
        bytes.map_err(|_| ExecutionError::function_error(EVAL_ERROR, "a text is not base64"))?;
    Ok(CowVal::owned(CelBytes::from(bytes)))
}

fn base64_encode<'b, 'v>(arguments: Arguments<'b, 'v>) -> FunctionOutcome<'b, 'v> {
    let bytes = arguments[0].downcast_ref::<CelBytes<'_>>().map_or(&[][..], CelBytes::inner);
    Ok(CowVal::owned(CelString::from(STANDARD.encode(bytes))))
}
