//! SASL GSSAPI (RFC 4752) with Kerberos 5 (RFC 4120, RFC 4121), as Kafka's clients and brokers speak it (ADR 73).
//!
//! A [`ServicePrincipal`] accepts tickets with a keytab, and never asks a KDC. A [`KerberosLogin`] gets tickets and presents them.
//! Neither offers a security layer, and no message or `Debug` shows a key or a ticket.
//!
//! Modules are listed lowest first: each uses only those above it.

mod crypto;
mod principal;
mod messages;
mod stored_fields;
mod realms;
mod keytab;
mod ticket_cache;
mod rules;
mod tokens;
mod replays;
mod acceptor;
mod service;
mod kdc;
mod initiator;
mod login;

#[cfg(test)]
mod tests;

pub use acceptor::{AcceptorStep, TicketAcceptor, TicketRefusal};
pub use initiator::{InitiatorStep, TicketInitiator};
pub use kdc::TicketError;
pub use login::{KerberosLogin, LoginStart};
pub use replays::ReplayCache;
pub use rules::{RULES_KEY, RulesSetting};
pub use service::{ServicePrincipal, ServiceSettings};

/// The name of the SASL mechanism.
pub const GSSAPI: &str = "GSSAPI";

/// Gives the bytes to each parser of this crate, for the fuzzer.
#[doc(hidden)]
pub fn parse_everything(bytes: &[u8]) {
    let _ = keytab::Keytab::parse(bytes);
    let _ = ticket_cache::TicketCache::parse(bytes);
    let _ = tokens::parse_request(bytes);
    let _ = messages::decode::<picky_krb::data_types::Authenticator>(bytes);
    let _ = messages::decode::<picky_krb::data_types::EncTicketPart>(bytes);
    let _ = kdc::parse_reply(bytes);
    for of in crypto::EncryptionType::ALL {
        let key = crypto::Key::random(of, &mut |random| random.fill(7));
        let _ = tokens::unwrap(&key, tokens::Sender::Initiator, bytes);
    }
    let text = String::from_utf8_lossy(bytes);
    let _ = realms::RealmSettings::default().add_text(&text, &mut |_, _, _| Ok(()));
    let (name, rule_list) = text.split_once('\n').unwrap_or(("ann/admin@A", &text));
    if let (Ok(rules), Ok(name)) =
        (rules::NameRules::parse(rule_list, "A"), principal::Principal::parse(name, Some("A")))
    {
        let _ = rules.user_of(&name);
    }
}
