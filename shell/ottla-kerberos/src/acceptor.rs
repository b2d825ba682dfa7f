//! The server's side of one login: checks the client's ticket, and agrees with it on no security layer.

use std::fmt;

use parking_lot::Mutex;
use picky_asn1::wrapper::Optional;
use picky_krb::data_types::{
    Authenticator, AuthenticatorInner, EncApRepPart, EncApRepPartInner, EncTicketPart,
    EncTicketPartInner, TicketInner,
};
use picky_krb::messages::{ApRep, ApRepInner};

use crate::crypto::{EncryptionType, Key, KeyUsage, RandomBytes, unsupported_type};
use crate::keytab::{CURRENT_KEYTAB, PrincipalKeys};
use crate::messages::{
    self, MUTUAL_REQUIRED, VERSION, bits_of, decode, decrypt, integer, key_of, ms_of, number_of,
    principal_of,
};
use crate::principal::Principal;
use crate::replays::{ReplayCache, ReplayRefusal};
use crate::rules::NameRules;
use crate::tokens::{self, GSS_CHECKSUM, NO_SECURITY_LAYER, Sender};

/// A login whose ticket has been accepted. The user has logged in only after the last step.
pub struct TicketAcceptor {
    user: String,
    key: Key,
    sequence: u32,
    /// A client that asks for mutual authentication gets a reply with a new key. Its next token is empty.
    is_mutual: bool,
    /// Sequence numbers count only if the client asks for order, or for the detection of replays (RFC 2743, section 1.2.3). gokrb5, the
    /// library of the Go clients, asks for neither, and sends 0.
    checks_sequence: bool,
    has_offered_layers: bool,
}

pub enum AcceptorStep {
    Continue(Box<TicketAcceptor>, Vec<u8>),
    /// The client has logged in as this user.
    Done(String),
}

/// Why a login has failed, and what to do about it. It is only for the node's log.
#[derive(Debug)]
pub struct TicketRefusal {
    reason: String,
    kind: RefusalKind,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum RefusalKind {
    Lasting,
    Temporary,
    /// No key of the keytab fits. `is_newer` says that the KDC has a later key than the keytab.
    NoKey {
        is_newer: bool,
    },
}

/// What a ticket is checked against.
pub(crate) struct TicketChecks<'a> {
    pub(crate) service: &'a Principal,
    pub(crate) keys: &'a PrincipalKeys,
    pub(crate) rules: &'a NameRules,
    pub(crate) replays: &'a Mutex<ReplayCache>,
    pub(crate) now_ms: i64,
    pub(crate) skew_ms: i64,
}

impl TicketAcceptor {
    /// Takes the client's next token.
    ///
    /// # Errors
    /// If the token is not the next of this login.
    pub fn step(mut self: Box<Self>, token: &[u8]) -> Result<AcceptorStep, TicketRefusal> {
        if !self.has_offered_layers {
            if !token.is_empty() {
                return Err(lasting("the client's second token is not empty"));
            }
            let offer = self.offer_layers();
            return Ok(AcceptorStep::Continue(self, offer));
        }
        // The authorization id after the choice is ignored, because kafka-python sends the service's name there.
        match tokens::unwrap(&self.key, Sender::Initiator, token) {
            Some((sequence, choice)) if sequence == self.sequence || !self.checks_sequence => {
                match choice[..] {
                    [1, _, _, _, ..] => Ok(AcceptorStep::Done(self.user)),
                    _ => Err(lasting(
                        "the client has chosen a security layer, but Kafka has none; use SASL_SSL",
                    )),
                }
            }
            _ => Err(lasting("the client's last token was altered, or belongs to another login")),
        }
    }

    fn offer_layers(&mut self) -> Vec<u8> {
        self.has_offered_layers = true;
        tokens::wrap(&self.key, Sender::Acceptor, self.is_mutual, self.sequence, &NO_SECURITY_LAYER)
    }
}

impl TicketChecks<'_> {
    /// Takes the client's first token (RFC 4120, section 3.2.3).
    pub(crate) fn accept(
        &self,
        token: &[u8],
        random: &mut RandomBytes<'_>,
    ) -> Result<AcceptorStep, TicketRefusal> {
        let request = tokens::parse_request(token)
            .ok_or_else(|| lasting("the client's token is no Kerberos ticket with names in ASCII"))?
            .0;
        let ticket = self.open_ticket(&request.ticket.0.0)?;
        let client = principal_of(&ticket.cname, &ticket.crealm);
        let session_key = key_of(&ticket.key).map_err(|number| {
            lasting(format!("the session key of {client} {}", unsupported_type(number)))
        })?;
        let authenticator = decrypt(&session_key, KeyUsage::Authenticator, &request.authenticator)
            .and_then(|plain| decode::<Authenticator>(&plain));
        let authenticator = authenticator
            .map(|one| one.0)
            .filter(|one| principal_of(&one.cname, &one.crealm) == client);
        let authenticator = authenticator.ok_or_else(|| {
            lasting(format!(
                "the client has a ticket of {client}, but its authenticator is not of that ticket"
            ))
        })?;
        let made_ms = self.check_times(&client, &ticket, &authenticator)?;
        // Another protocol's authenticator for the same service lacks this checksum.
        let checksum = authenticator.cksum.0.as_ref();
        let Some(checksum) = checksum.filter(|one| number_of(&one.cksumtype) == GSS_CHECKSUM)
        else {
            return Err(lasting(format!(
                "the authenticator of {client} is not one of the GSS-API"
            )));
        };
        let checks_sequence = tokens::asks_for_sequence(&checksum.checksum.0.0);
        let subkey = authenticator.subkey.0.as_ref().map(|key| key_of(key)).transpose();
        let subkey = subkey.map_err(|number| {
            lasting(format!("the subkey of {client} {}", unsupported_type(number)))
        })?;
        let user = self.rules.user_of(&client).map_err(lasting)?;
        let added = self.replays.lock().add(
            &client,
            &request.authenticator.cipher,
            made_ms,
            self.now_ms - self.skew_ms,
        );
        added.map_err(|refusal| match refusal {
            ReplayRefusal::Repeated => temporary(format!("an authenticator of {client} was sent a second time; if somebody has copied it, use SASL_SSL")),
            ReplayRefusal::TooMany => temporary(format!("{client} has logged in so often that its share of the replay cache is full; let its clients keep their connections")),
        })?;

        let mut acceptor = Box::new(TicketAcceptor {
            user,
            key: subkey.unwrap_or_else(|| session_key.clone()),
            // Without a reply, both sides count from the client's number. A reply names the same one.
            sequence: authenticator
                .seq_number
                .0
                .as_ref()
                .map_or(0, |number| number_of(number) as u32),
            is_mutual: bits_of(&request.ap_options) & MUTUAL_REQUIRED != 0,
            checks_sequence,
            has_offered_layers: false,
        });
        if !acceptor.is_mutual {
            let offer = acceptor.offer_layers();
            return Ok(AcceptorStep::Continue(acceptor, offer));
        }
        acceptor.key = Key::random(acceptor.key.of, random);
        let part = EncApRepPart::from(EncApRepPartInner {
            ctime: authenticator.ctime.0.into(),
            cusec: authenticator.cusec.0.into(),
            subkey: Optional(Some(messages::key(&acceptor.key).into())),
            seq_number: Optional(Some(integer(acceptor.sequence.into()).into())),
        });
        let enc_part = messages::encrypt(&session_key, KeyUsage::ApReply, &part, random).into();
        let reply = ApRep::from(ApRepInner {
            pvno: integer(VERSION).into(),
            msg_type: integer(15).into(),
            enc_part,
        });
        Ok(AcceptorStep::Continue(acceptor, tokens::reply(&reply)))
    }

    /// As in Java, the key decides and not the name. In Active Directory all names of an account share its keys, and names have no case.
    fn open_ticket(&self, ticket: &TicketInner) -> Result<EncTicketPartInner, TicketRefusal> {
        let service = self.service;
        let named = principal_of(&ticket.sname, &ticket.realm);
        let number = number_of(&ticket.enc_part.etype);
        let of = EncryptionType::by_number(number).ok_or_else(|| {
            lasting(format!("the ticket for {service} {}", unsupported_type(number)))
        })?;
        let Some(plain) =
            self.keys.of_type(of).find_map(|key| decrypt(key, KeyUsage::Ticket, &ticket.enc_part))
        else {
            if !named.is_like(service) {
                return Err(lasting(format!(
                    "the ticket is for {named}, but this listener is {service}; the client's sasl.kerberos.service.name and the host name to which it connects must give that principal, or another name of its account"
                )));
            }
            let version = ticket.enc_part.kvno.0.as_ref().map_or(0, |version| number_of(version));
            let newest = self.keys.newest_version();
            let advice = if version < newest.into() {
                "the client needs a new ticket, or the keytab must keep the old keys until their tickets have expired; if the principal was created again, write a new keytab"
            } else {
                CURRENT_KEYTAB
            };
            let reason = format!(
                "no key of the keytab opens the ticket for {service}, which has key version {version} and the type {of}; the keytab's newest version is {newest}; {advice}"
            );
            return Err(TicketRefusal {
                reason,
                kind: RefusalKind::NoKey { is_newer: version > newest.into() },
            });
        };
        Ok(decode::<EncTicketPart>(&plain)
            .ok_or_else(|| {
                lasting("the ticket is malformed, or its client's name is not in ASCII; such a user needs another principal")
            })?
            .0)
    }

    /// Returns the time of the authenticator.
    fn check_times(
        &self,
        client: &Principal,
        ticket: &EncTicketPartInner,
        authenticator: &AuthenticatorInner,
    ) -> Result<i64, TicketRefusal> {
        const INVALID: u32 = 1 << 24;
        let start = ticket.starttime.0.as_ref().map_or(&ticket.auth_time.0, |time| &time.0);
        let [Some(made_ms), Some(start_ms), Some(end_ms)] =
            [&authenticator.ctime.0, start, &ticket.endtime.0].map(ms_of)
        else {
            return Err(lasting(format!("the ticket of {client} has an invalid time")));
        };
        let ahead_ms = made_ms - self.now_ms;
        if ahead_ms.abs() > self.skew_ms {
            return Err(lasting(format!(
                "the clock of {client} is {} s {} this node's, and clockskew in krb5.conf allows {} s; synchronize the clocks",
                ahead_ms.abs() / 1000,
                if ahead_ms > 0 { "ahead of" } else { "behind" },
                self.skew_ms / 1000
            )));
        }
        if self.now_ms - end_ms > self.skew_ms {
            return Err(lasting(format!(
                "the ticket of {client} has expired {} s ago; run kinit, or give the client a keytab",
                (self.now_ms - end_ms) / 1000
            )));
        }
        if start_ms - self.now_ms > self.skew_ms || bits_of(&ticket.flags) & INVALID != 0 {
            return Err(temporary(format!(
                "the ticket of {client} is not valid yet; compare the KDC's clock with this node's, or validate a postdated ticket with `kinit -v`"
            )));
        }
        Ok(made_ms)
    }
}

impl TicketRefusal {
    /// Whether a new login may succeed without a change. The connection must then be closed without an error code, because
    /// `SASL_AUTHENTICATION_FAILED` ends a client for good (KAFKA-7119).
    pub fn is_temporary(&self) -> bool {
        matches!(self.kind, RefusalKind::Temporary | RefusalKind::NoKey { is_newer: true })
    }

    pub(crate) fn lacks_key(&self) -> bool {
        matches!(self.kind, RefusalKind::NoKey { .. })
    }
}

impl fmt::Display for TicketRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

fn lasting(reason: impl Into<String>) -> TicketRefusal {
    TicketRefusal { reason: reason.into(), kind: RefusalKind::Lasting }
}

fn temporary(reason: String) -> TicketRefusal {
    TicketRefusal { reason, kind: RefusalKind::Temporary }
}
