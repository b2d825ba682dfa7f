//! The client's side of one login. It asks for mutual authentication, so that only a broker with the service's key can answer.

use picky_krb::data_types::EncApRepPart;

use crate::crypto::{Key, KeyUsage, RandomBytes};
use crate::messages::{
    AuthenticatorParts, Credential, MUTUAL_REQUIRED, decode, decrypt, key_of, ms_of, number_of,
};
use crate::tokens::{self, GSS_CHECKSUM, NO_SECURITY_LAYER, Sender};

pub struct TicketInitiator {
    key: Key,
    sequence: u32,
    /// The whole seconds and the microseconds of the authenticator, which the broker's reply must repeat.
    time: (i64, i64),
    /// `None` until the broker has replied.
    has_acceptor_key: Option<bool>,
}

/// The next token to send.
pub enum InitiatorStep {
    Continue(Vec<u8>),
    Last(Vec<u8>),
}

impl TicketInitiator {
    /// Also returns the first token.
    pub(crate) fn new(
        credential: &Credential,
        now_ms: i64,
        microseconds: i64,
        random: &mut RandomBytes<'_>,
    ) -> (TicketInitiator, Vec<u8>) {
        /// Mutual authentication, ordered tokens, and integrity.
        const CONTEXT_FLAGS: u32 = 2 | 8 | 32;
        let mut sequence = [0; 4];
        random(&mut sequence);
        // Old peers take the number for a signed one.
        let sequence = u32::from_be_bytes(sequence) >> 2;
        let no_channel_bindings = [0; 16];
        let checksum =
            [&16_u32.to_le_bytes()[..], &no_channel_bindings, &CONTEXT_FLAGS.to_le_bytes()]
                .concat();
        let parts = AuthenticatorParts {
            usage: KeyUsage::Authenticator,
            checksum: (GSS_CHECKSUM, checksum),
            now_ms,
            microseconds,
            sequence: Some(sequence),
            options: MUTUAL_REQUIRED,
        };
        let token = tokens::request(&credential.request(parts, random));
        let time = (now_ms / 1000, microseconds);
        (
            TicketInitiator {
                key: credential.session_key.clone(),
                sequence,
                time,
                has_acceptor_key: None,
            },
            token,
        )
    }

    /// Takes the broker's token.
    ///
    /// # Errors
    /// If the broker does not prove that it is the service, or insists on a security layer.
    pub fn step(&mut self, token: &[u8]) -> Result<InitiatorStep, &'static str> {
        const UNPROVEN: &str =
            "the broker's answer does not prove that it has the key of its Kerberos principal";
        let Some(has_acceptor_key) = self.has_acceptor_key else {
            let plain = tokens::parse_reply(token)
                .and_then(|reply| decrypt(&self.key, KeyUsage::ApReply, &reply.0.enc_part));
            let part = plain.and_then(|plain| decode::<EncApRepPart>(&plain)).ok_or(UNPROVEN)?.0;
            if ms_of(&part.ctime).map(|ms| (ms / 1000, number_of(&part.cusec))) != Some(self.time) {
                return Err(UNPROVEN);
            }
            self.has_acceptor_key = Some(part.subkey.0.is_some());
            if let Some(subkey) = &part.subkey.0 {
                self.key =
                    key_of(subkey).map_err(|_| "the broker has chosen a key that is not AES")?;
            }
            return Ok(InitiatorStep::Continue(Vec::new()));
        };
        let (_, layers) = tokens::unwrap(&self.key, Sender::Acceptor, token).ok_or(UNPROVEN)?;
        if layers.first().is_none_or(|bits| bits & NO_SECURITY_LAYER[0] == 0) {
            return Err("the broker insists on a security layer of Kerberos, which Ottla lacks");
        }
        Ok(InitiatorStep::Last(tokens::wrap(
            &self.key,
            Sender::Initiator,
            has_acceptor_key,
            self.sequence,
            &NO_SECURITY_LAYER,
        )))
    }
}
