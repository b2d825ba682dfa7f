//! The parts of ECDSA that ring lacks, from RustCrypto: P-521, SHA-512, and private keys that come without their public
//! half, as keytool writes them (ADR 33).

use std::fmt;
use std::sync::{Arc, LazyLock};

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring::sign::any_supported_type};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::der;

type SignatureCheck = &'static dyn SignatureVerificationAlgorithm;

/// The signature algorithms of ring, followed by those that this module adds.
pub(crate) fn algorithms() -> WebPkiSupportedAlgorithms {
    /// The algorithms for each signature scheme. TLS 1.3 uses only the first algorithm of a scheme. In TLS 1.2 a scheme names only
    /// the digest, so several curves can fit it.
    static SCHEMES: LazyLock<Vec<(SignatureScheme, Vec<SignatureCheck>)>> = LazyLock::new(|| {
        let own = of_ring().mapping.iter().map(|(scheme, checks)| (*scheme, checks.to_vec()));
        let mut schemes: Vec<_> = own.chain([(P521_SCHEME, Vec::new())]).collect();
        for (scheme, checks) in &mut schemes {
            checks.extend(
                ADDED.iter().filter(|one| one.1 == *scheme).map(|one| one as SignatureCheck),
            );
        }
        schemes
    });
    static MAPPING: LazyLock<Vec<(SignatureScheme, &[SignatureCheck])>> =
        LazyLock::new(|| SCHEMES.iter().map(|(scheme, checks)| (*scheme, &checks[..])).collect());
    static ALL: LazyLock<Vec<SignatureCheck>> = LazyLock::new(|| {
        let added = ADDED.iter().map(|one| one as SignatureCheck);
        of_ring().all.iter().copied().chain(added).collect()
    });
    WebPkiSupportedAlgorithms { all: &ALL, mapping: &MAPPING }
}

/// `None` if the key is damaged or of an unknown kind.
pub(crate) fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    if let Ok(key) = any_supported_type(key) {
        return Some(key);
    }
    let (curve, secret) = secret_number(key)?;
    let (secret, public) = match curve {
        NamedCurve::P256 => {
            let key = p256::ecdsa::SigningKey::from_slice(secret).ok()?;
            (key.to_bytes().to_vec(), key.verifying_key().to_sec1_point(false).as_bytes().to_vec())
        }
        NamedCurve::P384 => {
            let key = p384::ecdsa::SigningKey::from_slice(secret).ok()?;
            (key.to_bytes().to_vec(), key.verifying_key().to_sec1_point(false).as_bytes().to_vec())
        }
        NamedCurve::P521 => {
            return Some(Arc::new(P521Key(p521::ecdsa::SigningKey::from_slice(secret).ok()?)));
        }
    };
    // Convert the key so that ring can sign, which is faster. ring needs the public key in field [1], as a bit string (RFC 5915).
    let public = der::encode(0xa1, &[&der::encode(0x03, &[&[0], &public])]);
    let parts = [&[der::INTEGER, 1, 1][..], &der::encode(der::OCTETS, &[&secret]), &public];
    any_supported_type(&PrivateKeyDer::Sec1(der::encode(der::SEQUENCE, &parts).into())).ok()
}

fn secret_number<'a>(key: &'a PrivateKeyDer<'_>) -> Option<(NamedCurve, &'a [u8])> {
    let outer = der::fields(key.secret_der())?;
    let (parameters, inner) = match key {
        PrivateKeyDer::Pkcs8(_) => (outer.get(1)?.content, der::fields(outer.get(2)?.content)?),
        _ => (outer.iter().find(|field| field.tag == der::FIELD_0)?.content, outer),
    };
    let name = der::values(parameters)?.pop().filter(|name| name.tag == der::OID)?;
    let curves = [NamedCurve::P256, NamedCurve::P384, NamedCurve::P521];
    let curve = curves.into_iter().find(|curve| curve.id().ends_with(name.whole))?;
    let secret = inner.get(1)?.content;
    // Strip the leading zero that some tools add as the sign byte of Java's `BigInteger`.
    Some((curve, secret.strip_prefix(&[0]).unwrap_or(secret)))
}

/// rustls marks ring's provider as deprecated because none of its algorithms is post-quantum.
#[allow(deprecated)]
fn of_ring() -> WebPkiSupportedAlgorithms {
    rustls::crypto::ring::default_provider().signature_verification_algorithms
}

#[derive(Debug, Clone, Copy)]
enum NamedCurve {
    P256,
    P384,
    P521,
}

impl NamedCurve {
    fn id(self) -> AlgorithmIdentifier {
        match self {
            NamedCurve::P256 => alg_id::ECDSA_P256,
            NamedCurve::P384 => alg_id::ECDSA_P384,
            NamedCurve::P521 => alg_id::ECDSA_P521,
        }
    }
}

const P521_SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// An ECDSA verification algorithm: a curve, and the signature scheme that names its digest.
#[derive(Debug)]
struct EcdsaCheck(NamedCurve, SignatureScheme);

static ADDED: [EcdsaCheck; 5] = [
    EcdsaCheck(NamedCurve::P521, P521_SCHEME),
    EcdsaCheck(NamedCurve::P384, P521_SCHEME),
    EcdsaCheck(NamedCurve::P256, P521_SCHEME),
    EcdsaCheck(NamedCurve::P521, SignatureScheme::ECDSA_NISTP384_SHA384),
    EcdsaCheck(NamedCurve::P521, SignatureScheme::ECDSA_NISTP256_SHA256),
];

impl EcdsaCheck {
    fn digest(&self) -> (&'static digest::Algorithm, AlgorithmIdentifier) {
        match self.1 {
            SignatureScheme::ECDSA_NISTP256_SHA256 => (&SHA256, alg_id::ECDSA_SHA256),
            SignatureScheme::ECDSA_NISTP384_SHA384 => (&SHA384, alg_id::ECDSA_SHA384),
            _ => (&SHA512, alg_id::ECDSA_SHA512),
        }
    }

    fn verify(&self, key: &[u8], message: &[u8], proof: &[u8]) -> Result<(), p521::ecdsa::Error> {
        let hash = digest::digest(self.digest().0, message);
        let hash = hash.as_ref();
        match self.0 {
            NamedCurve::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p256::ecdsa::Signature::from_der(proof)?),
            NamedCurve::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p384::ecdsa::Signature::from_der(proof)?),
            NamedCurve::P521 => p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p521::ecdsa::Signature::from_der(proof)?),
        }
    }
}

impl SignatureVerificationAlgorithm for EcdsaCheck {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        proof: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.verify(key, message, proof).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.digest().1
    }
}

#[derive(Clone)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&P521_SCHEME).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.verifying_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: p521::ecdsa::Signature = self
            .0
            .try_sign(message)
            .map_err(|_| Error::General("signing has failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        P521_SCHEME
    }
}

impl fmt::Debug for P521Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("P521Key").finish_non_exhaustive()
    }
}
