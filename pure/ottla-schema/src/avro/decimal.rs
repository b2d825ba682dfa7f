//! Converts between decimal text and Avro's decimal: an unscaled integer in big-endian two's complement.

use super::model::DecimalDigits;

/// The maximum precision of a decimal. It is limited because the conversion to text takes quadratic time. A type with a higher
/// precision is treated as plain bytes.
pub(crate) const MAX_DECIMAL_DIGITS: usize = 1000;

/// Returns None for a number far past [`MAX_DECIMAL_DIGITS`].
pub(crate) fn decimal_text(bytes: &[u8], scale: usize) -> Option<String> {
    let negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    let mut magnitude = bytes.to_vec();
    if negative {
        negate(&mut magnitude);
    }
    let mut start = 0;
    let mut digits = Vec::new();
    while let Some(zeros) = magnitude[start..].iter().position(|byte| *byte != 0) {
        start += zeros;
        if magnitude.len() - start > MAX_DECIMAL_DIGITS / 2 {
            return None;
        }
        let mut remainder = 0;
        for byte in &mut magnitude[start..] {
            let value = remainder << 8 | u32::from(*byte);
            (*byte, remainder) = ((value / 10) as u8, value % 10);
        }
        digits.push(char::from(b'0' + remainder as u8));
    }
    digits.resize(digits.len().max(scale + 1), '0');
    if scale > 0 {
        digits.insert(scale, '.');
    }
    digits.extend(negative.then_some('-'));
    Some(digits.iter().rev().collect())
}

/// The shortest bytes for a number such as `-12.30` or `1e3`. It never rounds.
pub(super) fn decimal_bytes(
    text: &str,
    DecimalDigits { precision, scale }: DecimalDigits,
) -> Result<Vec<u8>, String> {
    let not_decimal = || format!("{text:?} is not a decimal number");
    let (negative, unsigned) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent: i32 = exponent.parse().map_err(|_| not_decimal())?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    if all.is_empty() || !all.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(not_decimal());
    }
    let significant = all.trim_matches('0');
    if significant.is_empty() {
        return Ok(vec![0]);
    }
    let trailing = all.len() - all.trim_end_matches('0').len();
    let zeros =
        usize::try_from((trailing + scale) as i64 + i64::from(exponent) - fraction.len() as i64)
            .map_err(|_| format!("{text} has more than {scale} digits after the point"))?;
    if significant.len() + zeros > precision {
        return Err(format!("{text} has more than {} digits before the point", precision - scale));
    }
    let mut bytes = vec![0; (significant.len() + zeros) / 2 + 2];
    for digit in significant.bytes().map(|digit| digit - b'0').chain(std::iter::repeat_n(0, zeros))
    {
        let mut carry = u32::from(digit);
        for byte in bytes.iter_mut().rev() {
            carry += u32::from(*byte) * 10;
            (*byte, carry) = (carry as u8, carry >> 8);
        }
    }
    if negative {
        negate(&mut bytes);
    }
    let padding = bytes.windows(2).take_while(|pair| pair[0] == sign_byte(pair[1])).count();
    Ok(bytes.split_off(padding))
}

/// The byte that extends a number to the left, given its first byte.
pub(super) fn sign_byte(first: u8) -> u8 {
    if first >= 0x80 { 0xff } else { 0 }
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}
