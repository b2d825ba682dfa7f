//! The file in which `kinit` keeps a user's tickets, in formats 3 and 4 of MIT Kerberos. Ottla only reads it.

use crate::crypto::Key;
use crate::messages::{Credential, decode};
use crate::principal::Principal;
use crate::stored_fields::StoredFields;

pub(crate) struct TicketCache {
    pub(crate) client: Principal,
    /// The client's tickets that have a session key of AES.
    pub(crate) credentials: Vec<Credential>,
}

impl TicketCache {
    /// `None` if the file has no client. A last entry that is cut short is left out, because a program may be appending it.
    pub(crate) fn parse(bytes: &[u8]) -> Option<TicketCache> {
        let mut fields = StoredFields(bytes);
        let format = fields.number(2)?;
        match format {
            0x0503 => {}
            0x0504 => drop(fields.counted(2)?),
            _ => return None,
        }
        let client = take_principal(&mut fields)?;
        let entries = std::iter::from_fn(|| take_credential(&mut fields, format));
        let credentials = entries.flatten().filter(|one| one.client == client).collect();
        Some(TicketCache { client, credentials })
    }

    /// The ticket for this service that lasts longest.
    pub(crate) fn find(&self, service: &Principal) -> Option<&Credential> {
        self.credentials.iter().filter(|one| one.service == *service).max_by_key(|one| one.end_ms)
    }
}

/// The inner value is `None` for an entry of another kind, such as a setting of the cache.
fn take_credential(fields: &mut StoredFields<'_>, format: u32) -> Option<Option<Credential>> {
    let client = take_principal(fields)?;
    let mut service = take_principal(fields)?;
    let key_type = fields.number(2)?;
    // Format 3 repeats the type.
    fields.bytes(if format == 0x0503 { 2 } else { 0 })?;
    let session_key = Key::new(key_type.into(), fields.counted(4)?);
    let _login_and_start_times = fields.bytes(8)?;
    let end_ms = i64::from(fields.number(4)?) * 1000;
    let _renewal_time_and_flags = fields.bytes(9)?;
    for _addresses_and_authorizations in 0..2 {
        for _ in 0..fields.number(4)? {
            fields.bytes(2)?;
            fields.counted(4)?;
        }
    }
    let ticket: Option<picky_krb::data_types::Ticket> = decode(fields.counted(4)?);
    let _second_ticket = fields.counted(4)?;
    Some(session_key.zip(ticket).map(|(session_key, ticket)| {
        // A program that has let the KDC find the service's realm stores none.
        if service.realm.is_empty() {
            service.realm = String::from_utf8_lossy(ticket.0.realm.as_bytes()).into_owned();
        }
        Credential { client, service, ticket, session_key, end_ms }
    }))
}

fn take_principal(fields: &mut StoredFields<'_>) -> Option<Principal> {
    let _name_type = fields.number(4)?;
    let count = fields.number(4)?;
    let realm = fields.text(4)?;
    let components = (0..count).map(|_| fields.text(4)).collect::<Option<_>>()?;
    Some(Principal { components, realm })
}
