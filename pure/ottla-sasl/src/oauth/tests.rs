//! Tests with tokens and keys as real issuers write them. `conformance/security` has the invalid tokens, signed by PyJWT.

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::{Signature, SigningKey};
use serde_json::{Value, json};

use super::*;
use crate::LoginRefusal;

/// Returns the signing key with this secret. The public key of the secret 1 is the curve's generator, whose x coordinate begins
/// with a zero byte.
fn key(secret: u8) -> SigningKey {
    SigningKey::from_slice(&[&[0; 65][..], &[secret]].concat()).unwrap()
}

fn check(
    secret: u8,
    written: fn(&[u8]) -> Vec<u8>,
    claims: &Value,
) -> Result<String, LoginRefusal> {
    let point = key(1).verifying_key().to_sec1_point(false);
    let (x, y) = point.as_bytes()[1..].split_at(66);
    assert_eq!(x[0], 0);
    let public = json!({"kty": "EC", "crv": "P-521", "x": encode64(written(x)), "y": encode64(y)});
    let keys = IssuerKeys::parse(&json!({"keys": [public]}).to_string()).unwrap();
    let signed = format!("{}.{}", encode64(r#"{"alg":"ES512"}"#), encode64(claims.to_string()));
    let signature: Signature = key(secret).sign(signed.as_bytes());
    let token = format!("{signed}.{}", encode64(signature.to_bytes()));
    let rules = ClaimRules {
        issuer: None,
        audiences: Vec::new(),
        user_claim: "sub".into(),
        clock_skew_ms: 0,
    };
    Ok(WebToken::parse(&token)?.check(&keys, &rules, 5000)?.user)
}

#[test]
fn a_coordinate_may_have_more_or_fewer_zeros() {
    let claims = json!({"sub": "ann", "iat": 0, "exp": 9});
    type Written = fn(&[u8]) -> Vec<u8>;
    let forms: [Written; 3] = [|x| x.to_vec(), |x| x[1..].to_vec(), |x| [&[0], x].concat()];
    for written in forms {
        assert_eq!(check(1, written, &claims), Ok("ann".into()));
        assert_eq!(check(2, written, &claims), Err(LoginRefusal::Token("has a wrong signature")));
    }
    assert!(check(1, |x| [&[1], x].concat(), &claims).is_err());
}

#[test]
fn a_time_that_is_null_is_not_set() {
    let with =
        |exp| check(1, <[u8]>::to_vec, &json!({"sub": "ann", "iat": 0, "nbf": null, "exp": exp}));
    assert_eq!(with(Some(9)), Ok("ann".into()));
    assert_eq!(with(None), Err(LoginRefusal::Token("has no expiry (exp)")));
}
