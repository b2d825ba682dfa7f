//! The public keys of an issuer: a JSON web key set (RFC 7517). The type of a key limits its algorithms, so a token
//! cannot choose `none`, or an HMAC with the public key as its secret.

use p521::ecdsa::signature::Verifier as _;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use super::decode64;
use crate::LoginRefusal;

/// The maximum number of keys per issuer. It is limited because a token without a key id is tried with each key.
const KEYS_MAX: usize = 100;

/// The keys with which an issuer signs. The default has none, and accepts no token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IssuerKeys(Vec<IssuerKey>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct IssuerKey {
    id: Option<String>,
    algorithm: Option<String>,
    numbers: KeyNumbers,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum KeyNumbers {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl IssuerKeys {
    /// Reads a key set. Skips keys for encryption and keys of other types, as RFC 7517 asks.
    ///
    /// # Errors
    /// If the text is not a key set.
    pub fn parse(text: &str) -> Result<IssuerKeys, String> {
        let set: Value =
            serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
        let keys =
            set["keys"].as_array().ok_or("it has no list \"keys\"; use the issuer's jwks_uri")?;
        if keys.len() > KEYS_MAX {
            return Err(format!("it has more than {KEYS_MAX} keys"));
        }
        Ok(IssuerKeys(keys.iter().filter_map(IssuerKey::read).collect()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn verify(
        &self,
        id: Option<&str>,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), LoginRefusal> {
        let mut fault =
            "names a key that is not among the issuer's; check sasl.oauthbearer.jwks.endpoint.url";
        for key in self.0.iter().filter(|key| id.is_none() || key.id.as_deref() == id) {
            fault = match key.verifies(algorithm, signed, signature) {
                Some(true) => return Ok(()),
                Some(false) => "has a wrong signature",
                None => "names an algorithm that does not belong to the issuer's key",
            };
        }
        Err(LoginRefusal::Token(fault))
    }
}

impl IssuerKey {
    fn read(key: &Value) -> Option<IssuerKey> {
        let text = |name: &str| key[name].as_str();
        let bytes = |name| decode64(text(name)?);
        // Some issuers encode numbers as Java's `BigInteger` does: with a sign byte, or without leading zeros.
        let number = |name| -> Option<Vec<u8>> {
            Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect())
        };
        let padded = |digits: Vec<u8>, width: usize| {
            Some([vec![0; width.checked_sub(digits.len())?], digits].concat())
        };
        let point = |width| {
            Some([vec![4], padded(number("x")?, width)?, padded(number("y")?, width)?].concat())
        };
        let numbers = match (text("kty")?, text("crv")) {
            ("RSA", _) => KeyNumbers::Rsa { n: number("n")?, e: number("e")? },
            ("EC", Some("P-256")) => KeyNumbers::P256(point(32)?),
            ("EC", Some("P-384")) => KeyNumbers::P384(point(48)?),
            ("EC", Some("P-521")) => KeyNumbers::P521(point(66)?),
            ("OKP", Some("Ed25519")) => KeyNumbers::Ed25519(bytes("x")?),
            _ => return None,
        };
        let signs = text("use").is_none_or(|purpose| purpose == "sig")
            && key["key_ops"].as_array().is_none_or(|all| all.iter().any(|one| one == "verify"));
        let id = text("kid").map(str::to_owned);
        let algorithm = text("alg").map(str::to_owned);
        signs.then_some(IssuerKey { id, algorithm, numbers })
    }

    /// Whether this key verifies the signature. `None` if the key is not for this algorithm.
    fn verifies(&self, algorithm: &str, signed: &[u8], proof: &[u8]) -> Option<bool> {
        if self.algorithm.as_deref().is_some_and(|own| own != algorithm) {
            return None;
        }
        let (curve, point): (&dyn VerificationAlgorithm, _) = match (&self.numbers, algorithm) {
            (KeyNumbers::Rsa { n, e }, _) => {
                let padding = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return None,
                };
                return Some(
                    RsaPublicKeyComponents { n, e }.verify(padding, signed, proof).is_ok(),
                );
            }
            (KeyNumbers::P256(point), "ES256") => (&signature::ECDSA_P256_SHA256_FIXED, point),
            (KeyNumbers::P384(point), "ES384") => (&signature::ECDSA_P384_SHA384_FIXED, point),
            (KeyNumbers::P521(point), "ES512") => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(point).ok()?;
                let proof = p521::ecdsa::Signature::from_slice(proof);
                return Some(proof.is_ok_and(|proof| key.verify(signed, &proof).is_ok()));
            }
            (KeyNumbers::Ed25519(point), "EdDSA" | "Ed25519") => (&signature::ED25519, point),
            _ => return None,
        };
        Some(UnparsedPublicKey::new(curve, point).verify(signed, proof).is_ok())
    }
}
