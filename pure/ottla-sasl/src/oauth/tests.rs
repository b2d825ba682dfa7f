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

fn sign(secret: u8, written: fn(&[u8]) -> Vec<u8>, claims: &Value) -> (String, IssuerKeys) {
    let point = key(1).verifying_key().to_sec1_point(false);
    let (x, y) = point.as_bytes()[1..].split_at(66);
    assert_eq!(x[0], 0);
    let public = json!({"kty": "EC", "crv": "P-521", "x": encode64(written(x)), "y": encode64(y)});
    let keys = IssuerKeys::parse(&json!({"keys": [public]}).to_string()).unwrap();
    let signed = format!("{}.{}", encode64(r#"{"alg":"ES512"}"#), encode64(claims.to_string()));
    let signature: Signature = key(secret).sign(signed.as_bytes());
    (format!("{signed}.{}", encode64(signature.to_bytes())), keys)
}

fn rules() -> ClaimRules {
    ClaimRules {
        issuer: None,
        audiences: Vec::new(),
        user_claim: "sub".into(),
        name_prefix: String::new(),
        fallback_claims: Vec::new(),
        person_clients: vec!["cli".into()],
        groups_claim: None,
        is_for_people: false,
        clock_skew_ms: 0,
    }
}

fn check(
    secret: u8,
    written: fn(&[u8]) -> Vec<u8>,
    claims: &Value,
) -> Result<String, LoginRefusal> {
    let (token, keys) = sign(secret, written, claims);
    Ok(WebToken::parse(&token)?.check(&keys, &rules(), 5000)?.user)
}

#[test]
fn an_id_token_counts_only_for_its_issuer_client_and_login() {
    let rules = ClaimRules {
        issuer: Some("https://id".into()),
        audiences: vec!["ottla".into()],
        user_claim: "email".into(),
        groups_claim: Some("access.roles".into()),
        is_for_people: true,
        ..rules()
    };
    let log_in = |secret, name: &str, value: Value| {
        let mut claims = json!({"iss": "https://id", "aud": "ottla", "nonce": "n", "sub": "1", "iat": 0, "exp": 9, "access": {}});
        claims[name] = value;
        let (token, keys) = sign(secret, <[u8]>::to_vec, &claims);
        let mut token = IdToken::check(&token, &keys, &rules, "n")?;
        assert!(token.lacks_claims());
        token.complete(
            &json!({"sub": "1", "email": "ann@x", "access": {"roles": ["ops"]}, "exp": 99}),
        )?;
        token.holder(5000).map(|holder| (holder.user, holder.groups.names))
    };
    assert_eq!(log_in(1, "azp", json!("ottla")), Ok(("ann@x".into(), vec!["ops".into()])));
    for (secret, name, value, reason) in [
        (2, "azp", json!("ottla"), "signature"),
        (1, "iss", json!("https://id/"), "issuer"),
        (1, "aud", json!("shop"), "another client"),
        (1, "azp", json!("shop"), "another client"),
        (1, "nonce", json!("m"), "nonce"),
        (1, "nonce", Value::Null, "nonce"),
        (1, "exp", json!(4), "expired"),
        (1, "exp", Value::Null, "no expiry"),
        (1, "sub", json!("2"), "another user"),
        (1, "email_verified", json!(false), "not verified"),
    ] {
        let refusal = log_in(secret, name, value).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{name}: {refusal}");
    }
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

#[test]
fn a_person_and_an_application_never_share_a_name() {
    let rules = ClaimRules {
        user_claim: "preferred_username".into(),
        name_prefix: "sso:".into(),
        fallback_claims: vec!["client_id".into(), "sub".into()],
        ..rules()
    };
    for (claims, user) in [
        (json!({"preferred_username": "billing", "sub": "7"}), Some("sso:billing")),
        (json!({"sub": "billing"}), Some("billing")),
        (json!({"preferred_username": null, "client_id": "shop", "sub": "7"}), Some("shop")),
        (json!({"preferred_username": " ", "sub": "billing"}), None),
        (json!({"sub": "sso:ann"}), None),
        (json!({"aud": "cli", "sub": "billing"}), None),
        (json!({"aud": "cli", "preferred_username": "ann"}), Some("sso:ann")),
        (json!({"aud": ["kafka", "cli"], "sub": "billing"}), None),
        (json!({}), None),
    ] {
        assert_eq!(rules.user(&claims).ok().as_deref(), user, "{claims}");
    }
}
