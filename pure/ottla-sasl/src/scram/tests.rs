//! Tests of both sides of a SCRAM login: the example of RFC 7677, quirks of real clients, and invalid messages.

use std::sync::LazyLock;

use proptest::prelude::*;

use super::*;
use crate::LoginRefusal;

/// Section 3 of RFC 7677.
const FIRST: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const CHALLENGE: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const PROOF: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
    p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SIGNATURE: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

static PENCIL: LazyLock<ScramKeys> = LazyLock::new(|| {
    let salt = decode64("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    ScramKeys::of_password(ScramMechanism::Sha256, "pencil", &salt, 4096)
});

fn challenge(first: &[u8]) -> Challenge {
    let first = ClientFirst::parse(ScramMechanism::Sha256, first).unwrap();
    first.challenge(PENCIL.clone(), NONCE)
}

#[test]
fn the_server_follows_the_example_of_the_rfc() {
    let first = ClientFirst::parse(ScramMechanism::Sha256, FIRST).unwrap();
    assert_eq!((first.user.as_str(), first.is_token), ("user", false));
    let challenge = first.challenge(PENCIL.clone(), NONCE);
    assert_eq!(challenge.message, CHALLENGE);
    assert_eq!(challenge.check(PROOF.as_bytes()).as_deref(), Ok(SIGNATURE));
}

#[test]
fn the_client_follows_the_example_of_the_rfc() {
    let start = ClientStart::new(ScramMechanism::Sha256, "user", "rOprNGfwEbeRWgbNEkqO");
    assert_eq!(start.message.as_bytes(), FIRST);
    let last = start.prove("pencil", CHALLENGE.as_bytes()).unwrap();
    assert_eq!(last.message, PROOF);
    assert_eq!(last.check(SIGNATURE.as_bytes()), Ok(()));
}

#[test]
fn a_wrong_password_and_an_unknown_user_get_the_same_answer() {
    let wrong = ClientStart::new(ScramMechanism::Sha256, "user", "abc");
    let server = challenge(wrong.message.as_bytes());
    let last = wrong.prove("pen", server.message.as_bytes()).unwrap();
    assert_eq!(server.check(last.message.as_bytes()), Err(LoginRefusal::WrongPassword));

    let secret = SecretBytes(vec![7; 32]);
    let decoy = |user: &str| ScramKeys::decoy(ScramMechanism::Sha256, &secret, user);
    assert_eq!(decoy("nobody"), decoy("nobody"), "the salt of a user does not change");
    assert_ne!(decoy("nobody").salt, decoy("somebody").salt);
    let unknown = ClientStart::new(ScramMechanism::Sha256, "nobody", "abc");
    let first = ClientFirst::parse(ScramMechanism::Sha256, unknown.message.as_bytes()).unwrap();
    let server = first.challenge(decoy("nobody"), "def");
    let last = unknown.prove("pencil", server.message.as_bytes()).unwrap();
    assert_eq!(server.check(last.message.as_bytes()), Err(LoginRefusal::WrongPassword));
}

#[test]
fn a_nonce_must_end_with_the_servers() {
    let foreign = PROOF.replace(NONCE, "foo");
    let refused = challenge(FIRST).check(foreign.as_bytes());
    assert_eq!(refused, Err(LoginRefusal::Malformed("the nonce is not the server's")));
}

/// librdkafka before 2.6.1 sends its own part of the nonce twice.
#[test]
fn a_client_that_repeats_its_nonce_gets_in() {
    let server = challenge(FIRST);
    let nonce = format!("rOprNGfwEbeRWgbNEkqOrOprNGfwEbeRWgbNEkqO{NONCE}");
    let unproven = format!("c=biws,r={nonce}");
    let signed = format!("n=user,r=rOprNGfwEbeRWgbNEkqO,{},{unproven}", server.message);
    let mechanism = ScramMechanism::Sha256;
    let salted = mechanism.salted(b"pencil", &PENCIL.salt, 4096);
    let client_key = mechanism.hmac(&salted, b"Client Key");
    let signature = mechanism.hmac(&mechanism.hash(&client_key), signed.as_bytes());
    let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
    let last = format!("{unproven},p={}", encode64(&proof));
    assert!(server.check(last.as_bytes()).is_ok());
}

#[test]
fn names_are_read_with_and_without_escapes() {
    for (sent, user) in [("a=3Db=2Cc", "a=b,c"), ("a=b", "a=b"), ("zoë", "zoë")] {
        let message = format!("n,,n={sent},r=abc,tokenauth=true");
        let first = ClientFirst::parse(ScramMechanism::Sha512, message.as_bytes()).unwrap();
        assert_eq!((first.user.as_str(), first.is_token), (user, true));
    }
}

#[test]
fn other_first_messages_are_refused() {
    let long = format!("n,,n={},r=abc", "a".repeat(2000));
    for message in [
        "",
        "n",
        "n,",
        "n,,",
        "n,,x",
        "n,,n=u",
        "n,,n=u,r=",
        "n,,n=,r=abc",
        "y,,n=u,r=abc",
        "n,a=v,n=u,r=abc",
        "p=tls-unique,,n=u,r=abc",
        "n,a,n=u,r=abc",
        "n,,m=x,n=u,r=abc",
        &long,
    ] {
        assert!(
            ClientFirst::parse(ScramMechanism::Sha256, message.as_bytes()).is_err(),
            "{message}"
        );
    }
    let same = ClientFirst::parse(ScramMechanism::Sha256, b"n,a=u,n=u,r=abc");
    assert!(same.is_ok(), "a client may name itself twice");
}

#[test]
fn the_client_refuses_cheap_and_endless_challenges() {
    for challenge in [
        "r=abcd,s=W22Z,i=1",
        "r=abcd,s=W22Z,i=2000000000",
        "r=xyz,s=W22Z,i=4096",
        "r=abc,s=W22Z,i=4096",
        "e=other-error",
    ] {
        let start = ClientStart::new(ScramMechanism::Sha256, "user", "abc");
        assert!(start.prove("pencil", challenge.as_bytes()).is_err(), "{challenge}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..80), text in "[nycpr=,a-z0-9+/]{0,60}") {
        for message in [&bytes[..], text.as_bytes()] {
            let _any = ClientFirst::parse(ScramMechanism::Sha256, message);
            prop_assert!(challenge(FIRST).check(message).is_err());
        }
    }
}
