//! PEM (RFC 7468). As in Kafka, line ends may be blanks or missing: properties files and variables lose them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivateKeyDer;

use super::{CertificateStore, StoreUse, bare, encrypted};

const BEGIN: &str = "-----BEGIN ";
const DAMAGED: &str = "a PEM block is incomplete or damaged; copy it again";

pub(super) fn read(text: &str, purpose: StoreUse<'_>) -> Result<CertificateStore, String> {
    if !text.contains(BEGIN) {
        return Err("it is not PEM, PKCS12 or JKS; convert it to one of them".to_owned());
    }
    let mut store = CertificateStore::default();
    for block in text.split(BEGIN).skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(DAMAGED)?;
        let (body, _) = rest.split_once("-----END ").ok_or(DAMAGED)?;
        if matches!(label, "CERTIFICATE" | "X509 CERTIFICATE" | "PKCS7") {
            store.certificates.extend(bare::read(&decode(body)?).ok_or(DAMAGED)?);
        }
        let StoreUse::Keys { password } = purpose else { continue };
        store.keys.push(match label {
            _ if body.contains("DEK-Info:") => return Err(encrypted::UNKNOWN_SCHEME.to_owned()),
            "PRIVATE KEY" => PrivateKeyDer::Pkcs8(decode(body)?.into()),
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(decode(body)?.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(decode(body)?.into()),
            "ENCRYPTED PRIVATE KEY" => {
                encrypted::decrypt(&decode(body)?, password.unwrap_or_default())?
            }
            _ => continue,
        });
    }
    store.trusted.clone_from(&store.certificates);
    Ok(store)
}

fn decode(body: &str) -> Result<Vec<u8>, &'static str> {
    // Compose files often have a backslash and an n for each line end.
    let letters: String = body.replace("\\n", " ").split_whitespace().collect();
    STANDARD.decode(letters).map_err(|_| DAMAGED)
}
