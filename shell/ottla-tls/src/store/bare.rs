//! Certificates without a store around them: in DER, alone or as a bundle (PKCS#7, `.p7b`).

use rustls::pki_types::CertificateDer;

use crate::der;

/// Reads the certificates of a DER file or a PKCS#7 bundle. `None` if the bytes are neither.
pub(super) fn read(bytes: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let mut certificates = Vec::new();
    for value in der::values(bytes)? {
        match der::values(value.content)?[..] {
            [body, _, _] if body.tag == der::SEQUENCE => certificates.push(value),
            [kind, signed] if kind.tag == der::OID => {
                let fields = der::fields(signed.content)?;
                let list = fields.iter().find(|field| field.tag == der::FIELD_0)?;
                certificates.extend(der::values(list.content)?);
            }
            _ => return None,
        }
    }
    Some(certificates.iter().map(|one| one.whole.to_vec().into()).collect())
}
