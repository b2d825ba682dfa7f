//! A peer's own certificate, rewritten so that webpki judges it as Java judges the original (ADR 33).
//!
//! The copy has version 3 and never belongs to a CA. It lacks an extendedKeyUsage that allows everything. If the original
//! has no DNS name, the copy has the CN as one, so a CA's name constraints hold for the CN too. The CA has signed the
//! original, so each check of the copy's signature is made on the original's bytes.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::{der, name};

const VERSION_3: [u8; 5] = [der::FIELD_0, 3, der::INTEGER, 1, 2];
const EXTENSIONS_FIELD: u8 = 0xa3;
const ALTERNATIVE_NAMES: [u8; 5] = [der::OID, 3, 0x55, 0x1d, 0x11];
const DNS_NAME: u8 = 0x82;

pub(super) struct LeafCopy<'a> {
    pub(super) original: X509Certificate<'a>,
    pub(super) copy: CertificateDer<'static>,
    /// The signed part (`tbsCertificate`) of the original certificate. The next field has that of the copy.
    original_body: &'a [u8],
    copied_body: Vec<u8>,
}

impl<'a> LeafCopy<'a> {
    /// `None` if the certificate is damaged.
    pub(super) fn new(bytes: &'a [u8], adds_host: bool) -> Option<LeafCopy<'a>> {
        let original = name::parse(bytes).ok()?;
        let host = if adds_host { name::host_in_subject(&original) } else { None };
        let [body, algorithm, signature] = der::fields(bytes)?[..] else { return None };
        let mut fields = der::values(body.content)?;
        let extensions = match fields.pop_if(|last| last.tag == EXTENSIONS_FIELD) {
            Some(field) if original.version() == X509Version::V3 => der::fields(field.content)?,
            Some(_) => return None,
            None => Vec::new(),
        };
        let extensions = copied_extensions(&original, &extensions, host)?;
        let version = usize::from(fields.first()?.tag == der::FIELD_0);
        let mut parts = vec![&VERSION_3[..]];
        parts.extend(fields[version..].iter().map(|field| field.whole));
        let field = der::encode(EXTENSIONS_FIELD, &[&der::encode(der::SEQUENCE, &[&extensions])]);
        parts.extend((!extensions.is_empty()).then_some(&field[..]));
        let copied_body = der::encode(der::SEQUENCE, &parts);
        let copy = der::encode(der::SEQUENCE, &[&copied_body, algorithm.whole, signature.whole]);
        Some(LeafCopy { original, copy: copy.into(), original_body: body.whole, copied_body })
    }

    pub(super) fn check_by(
        &self,
        inner: &'static dyn SignatureVerificationAlgorithm,
    ) -> OriginalCheck<'_> {
        OriginalCheck { inner, original_body: self.original_body, copied_body: &self.copied_body }
    }
}

fn copied_extensions(
    original: &X509Certificate<'_>,
    encoded: &[der::DerValue<'_>],
    host: Option<&str>,
) -> Option<Vec<u8>> {
    // `extensions_map` fails if an extension appears twice, so this rejects such a certificate.
    original.extensions_map().ok().filter(|map| map.len() == encoded.len())?;
    let mut added = host.map(|host| der::encode(DNS_NAME, &[host.as_bytes()]));
    let names = |list: &[&[u8]]| {
        let value = der::encode(der::OCTETS, &[&der::encode(der::SEQUENCE, list)]);
        der::encode(der::SEQUENCE, &[&ALTERNATIVE_NAMES, &value])
    };
    let mut copied = Vec::new();
    for (extension, encoded) in original.extensions().iter().zip(encoded) {
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(_) => {}
            ParsedExtension::ExtendedKeyUsage(purposes) if purposes.any => {}
            ParsedExtension::SubjectAlternativeName(_) if added.is_some() => {
                let [others] = der::values(extension.value)?[..] else { return None };
                copied.extend(names(&[others.content, &added.take()?]));
            }
            _ => copied.extend_from_slice(encoded.whole),
        }
    }
    copied.extend(added.iter().flat_map(|host| names(&[host])));
    Some(copied)
}

/// A signature algorithm that verifies the original certificate's bytes when it is given those of the copy. Another certificate
/// with the copy's bytes gains nothing from that, because the copy is not a CA and cannot issue anything.
#[derive(Debug)]
pub(super) struct OriginalCheck<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    original_body: &'a [u8],
    copied_body: &'a [u8],
}

impl SignatureVerificationAlgorithm for OriginalCheck<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        proof: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signed = if message == self.copied_body { self.original_body } else { message };
        self.inner.verify_signature(key, signed, proof)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}
