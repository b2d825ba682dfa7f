//! Tests of the regular expressions in subscriptions.

use super::*;

/// Goal: an invalid or huge expression gets INVALID_REGULAR_EXPRESSION with the reason.
#[test]
fn bad_expressions_are_refused() {
    for pattern in ["[", "*a", "(a", r"(?=a)", r"(.)\1", "((a{1000}){1000}){1000}"] {
        let refusal = compile(pattern).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidRegularExpression);
        assert!(refusal.message.contains(pattern), "{}", refusal.message);
    }
}
