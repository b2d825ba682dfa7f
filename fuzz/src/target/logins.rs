//! The messages of SASL mechanisms, which unauthenticated clients send. No input may log in without a secret.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ottla_sasl::oauth::{self, BearerMessage, ClaimRules, IssuerKeys, WebToken};
use ottla_sasl::plain::{self, PlainLogin};
use ottla_sasl::scram::{ClientFirst, ScramKeys, ScramMechanism, SecretBytes};

use crate::FuzzTarget;

pub const PLAIN: FuzzTarget = FuzzTarget {
    name: "plain",
    constant: 0,
    run: plain,
    seeds: || vec![plain::message("ann", "a")],
};

/// Fuzzes SCRAM. The input is the client's two messages, with a line break between them.
pub const SCRAM: FuzzTarget = FuzzTarget {
    name: "scram",
    constant: 64 << 10,
    run: scram,
    seeds: || {
        vec![
            format!("n,a=a=2C,n=a=2C,r=x,tokenauth=true\nc=biws,r=xown,p={}=", "A".repeat(43))
                .into(),
        ]
    },
};

/// Fuzzes the keytab, the ticket cache, `krb5.conf`, the tokens, and the rules after a line with a principal.
pub const KERBEROS: FuzzTarget = FuzzTarget {
    name: "kerberos",
    constant: 64 << 20,
    run: ottla_kerberos::parse_everything,
    seeds: || {
        let seeds: [&[u8]; 6] = [
            include_bytes!("kerberos/keytab"),
            include_bytes!("kerberos/tickets"),
            include_bytes!("kerberos/token"),
            b"\x05\x04\0\xff\0\x0c\0\0\0\0\0\0\0\0\0\x01\x01\0\0\0twelve bytes",
            b"[libdefaults]\nclockskew = 5m\n[realms]\nA = {\nkdc = a:88\n}\n",
            b"a/b@A\nRULE:[2:$1@$0](.*)s/(a)@.*/$1/g/L,DEFAULT",
        ];
        seeds.map(Vec::from).into()
    },
};

pub const BEARER: FuzzTarget = FuzzTarget {
    name: "bearer",
    constant: 64 << 10,
    run: bearer,
    seeds: || vec![oauth::message(&oauth::unsecured_token(&[], 0, 1), &[("a".into(), "b".into())])],
};

/// Fuzzes the check of a JSON Web Token. The input is its header, claims and signature before encoding, with line breaks between
/// them.
pub const WEB_TOKEN: FuzzTarget = FuzzTarget {
    name: "web_token",
    constant: 256 << 10,
    run: web_token,
    seeds: || {
        let seed = |(name, bytes)| {
            format!("{{\"alg\":\"{name}\",\"kid\":\"k\"}}\n{CLAIMS}\n{}", "\x01".repeat(bytes))
        };
        [("RS256", 256), ("PS512", 256), ("ES256", 64), ("EdDSA", 64), ("none", 0)]
            .map(|one| seed(one).into_bytes())
            .into()
    },
};

/// Fuzzes the claims of a token. A node reads them only after it has verified the signature, or if it accepts unsecured tokens.
pub const TOKEN_CLAIMS: FuzzTarget = FuzzTarget {
    name: "token_claims",
    constant: 4 << 20,
    run: token_claims,
    seeds: || vec![CLAIMS.into()],
};

const CLAIMS: &str = r#"{"sub":"ann","iss":"i","aud":["a"],"iat":1,"nbf":1,"exp":2.5e3}"#;
const NOW_MS: i64 = 1_000_000;

fn plain(data: &[u8]) {
    if let Ok(login) = PlainLogin::parse(data) {
        assert!(login.check(None).is_err());
        assert_eq!(login.check(Some("a")).is_ok(), data.ends_with(b"\0a"));
    }
}

fn scram(data: &[u8]) {
    for mechanism in ScramMechanism::ALL {
        let mut messages = data.splitn(2, |byte| *byte == b'\n');
        let Ok(first) = ClientFirst::parse(mechanism, messages.next().unwrap_or_default()) else {
            return;
        };
        let keys = ScramKeys::decoy(mechanism, &SecretBytes(vec![1]), &first.user);
        assert!(first.challenge(keys, "own").check(messages.next().unwrap_or_default()).is_err());
    }
}

fn bearer(data: &[u8]) {
    let Ok(message) = BearerMessage::parse(data) else { return };
    let _either = message.check_user("ann");
    let checked = WebToken::parse(message.token)
        .and_then(|token| token.check(&IssuerKeys::default(), &rules(), NOW_MS));
    assert!(checked.is_err());
}

fn web_token(data: &[u8]) {
    let text = data
        .splitn(3, |byte| *byte == b'\n')
        .map(|part| BASE64.encode(part))
        .collect::<Vec<_>>()
        .join(".");
    let Ok(token) = WebToken::parse(&text) else { return };
    // These public keys are arbitrary numbers, so no input can have a valid signature.
    let (n, x) = (BASE64.encode([0xc5; 256]), BASE64.encode([0x66; 32]));
    let keys = IssuerKeys::parse(&format!(
        r#"{{"keys":[{{"kid":"k","kty":"RSA","n":"{n}","e":"AQAB"}},{{"kid":"k","kty":"OKP","crv":"Ed25519","x":"{x}"}},
        {{"kid":"k","kty":"EC","crv":"P-256","x":"{x}","y":"{x}"}}]}}"#
    ));
    assert!(token.check(&keys.expect("it is a key set"), &rules(), NOW_MS).is_err());
}

fn token_claims(data: &[u8]) {
    let text = format!("{}.{}.", BASE64.encode(r#"{"alg":"none"}"#), BASE64.encode(data));
    if let Ok(holder) =
        WebToken::parse(&text).and_then(|token| token.check_unsecured(&rules(), NOW_MS))
    {
        assert!(holder.session_end_ms > NOW_MS && !holder.user.is_empty());
    }
}

fn rules() -> ClaimRules {
    ClaimRules {
        issuer: Some("i".into()),
        audiences: vec!["a".into()],
        user_claim: "sub".into(),
        name_prefix: String::new(),
        fallback_claims: Vec::new(),
        person_clients: Vec::new(),
        groups_claim: None,
        is_for_people: false,
        clock_skew_ms: 30_000,
    }
}
