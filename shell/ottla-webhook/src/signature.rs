//! Signs a request as Standard Webhooks prescribes (standardwebhooks.com, symmetric signatures of version 1).

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// The secrets of a receiver. During a rotation there are two, and the receiver accepts a request if either signature is right.
pub(crate) struct WebhookSigner {
    keys: Vec<Hmac<Sha256>>,
    shortest_bytes: usize,
}

impl WebhookSigner {
    /// Takes one secret from each line. Empty lines and those that begin with `#` are skipped.
    pub(crate) fn parse(text: &str) -> Result<WebhookSigner, String> {
        let mut keys = Vec::new();
        let mut shortest_bytes = usize::MAX;
        for (index, line) in text.replace("\r\n", "\n").split(['\n', '\r']).enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let encoded = line.strip_prefix("whsec_").unwrap_or(line).trim_end_matches('=');
            let secret = BASE64_STANDARD_NO_PAD.decode(encoded).unwrap_or_default();
            shortest_bytes = shortest_bytes.min(secret.len());
            match Hmac::new_from_slice(&secret) {
                Ok(key) if !secret.is_empty() => keys.push(key),
                _ => return Err(format!("line {} is no secret; {FORM}", index + 1)),
            }
        }
        match keys.len() {
            0 => Err(format!("it has no secret; {FORM}")),
            1..=SECRETS_MAX => Ok(WebhookSigner { keys, shortest_bytes }),
            _ => Err(format!("it has more than {SECRETS_MAX} secrets; remove the old ones")),
        }
    }

    /// A short secret still signs, because the receiver's owner may have chosen it.
    pub(crate) fn warning(&self) -> Option<String> {
        let bytes = self.shortest_bytes;
        (bytes < SECRET_BYTES_MIN).then(|| {
            format!("a secret is too short, with {bytes} bytes where Standard Webhooks asks for {SECRET_BYTES_MIN}; {FORM}")
        })
    }

    /// The value of the header `webhook-signature`. `timestamp` is in seconds since 1970.
    pub(crate) fn sign(&self, id: &str, timestamp: i64, body: &[u8]) -> String {
        let prefix = format!("{id}.{timestamp}.");
        let signatures = self.keys.iter().map(|key| {
            let tag = key.clone().chain_update(&prefix).chain_update(body).finalize().into_bytes();
            format!("v1,{}", BASE64_STANDARD.encode(tag))
        });
        Vec::from_iter(signatures).join(" ")
    }
}

const FORM: &str =
    "write whsec_ and base64 in one line, as `echo whsec_$(openssl rand -base64 32)` does";
const SECRET_BYTES_MIN: usize = 24;
const SECRETS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "whsec_b3R0bGEgc2lnbnMgZWFjaCByZXF1ZXN0IQ==";

    /// Python's module `hmac` has computed the signature. `conformance/push` verifies real requests with the reference library.
    #[test]
    fn each_secret_gives_one_signature() {
        let signer = WebhookSigner::parse(&format!("# old\r\n{SECRET}\r\n\r\n {}", &SECRET[6..]));
        let signature = signer.unwrap().sign("msg_1", 1_700_000_000, br#"{"level":"high"}"#);
        assert_eq!(signature, ["v1,wkH+QnIxqQ0nWLZxQqlsekR6nqHs1wXiqzldN2EsCPk="; 2].join(" "));
    }

    #[test]
    fn a_refusal_names_the_line_and_not_its_text() {
        for (text, expected) in [
            ("", "it has no secret"),
            ("whsec_", "line 1 is no secret"),
            (&format!("{SECRET}\r\nhunter two"), "line 2 is no secret"),
        ] {
            let refusal = WebhookSigner::parse(text).err().unwrap();
            assert!(refusal.starts_with(expected) && !refusal.contains("hunter"), "{refusal}");
        }
    }
}
