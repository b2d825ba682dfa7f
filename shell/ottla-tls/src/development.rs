//! A CA for development and tests. Its key exists only in memory.

use std::ops::Range;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use rustls::pki_types::ServerName;

/// Issues certificates with P-256 keys.
pub struct DevelopmentCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    valid: Range<Duration>,
}

impl DevelopmentCa {
    /// `valid` holds for all of its certificates. It counts from 1970, and must end before the year 10000.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub fn new(valid: Range<Duration>) -> Result<DevelopmentCa, String> {
        let mut own = parameters("Ottla development CA", &[], &valid)?;
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let issuer = KeyPair::generate().and_then(|key| CertifiedIssuer::self_signed(own, key));
        Ok(DevelopmentCa { issuer: issuer.map_err(|error| error.to_string())?, valid })
    }

    /// The CA's certificate in PEM.
    pub fn certificate(&self) -> String {
        self.issuer.pem()
    }

    /// A new key and its certificate for `CN=name`, in PEM. With `hosts` it is for a node, otherwise for a client.
    ///
    /// # Errors
    /// If a host is neither a name nor an address.
    pub fn issue(&self, name: &str, hosts: &[String]) -> Result<String, String> {
        let mut own = parameters(name, hosts, &self.valid)?;
        own.is_ca = IsCa::ExplicitNoCa;
        own.use_authority_key_identifier_extension = true;
        own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() {
            own.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate().map_err(|error| error.to_string())?;
        let certificate = own.signed_by(&key, &self.issuer).map_err(|error| error.to_string())?;
        Ok(key.serialize_pem() + &certificate.pem())
    }
}

fn parameters(
    name: &str,
    hosts: &[String],
    valid: &Range<Duration>,
) -> Result<CertificateParams, String> {
    for host in hosts {
        let checked = ServerName::try_from(host.strip_prefix("*.").unwrap_or(host));
        checked.map_err(|_| format!("{host:?} is neither a host name nor an IP address"))?;
    }
    let mut parameters = CertificateParams::new(hosts).map_err(|error| error.to_string())?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.not_before = date_time_ymd(1970, 1, 1) + valid.start;
    parameters.not_after = date_time_ymd(1970, 1, 1) + valid.end;
    Ok(parameters)
}
