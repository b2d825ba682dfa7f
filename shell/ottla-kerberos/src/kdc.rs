//! Asks a KDC for tickets, over TCP: the first with a key (RFC 4120, section 3.1), and each further one with a ticket (section 3.3).

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, io};

use ottla_env::Env;
use picky_asn1::wrapper::{
    Asn1SequenceOf, ExplicitContextTag0, ExplicitContextTag1, ExplicitContextTag2,
    ExplicitContextTag3, ExplicitContextTag4, ExplicitContextTag5, ExplicitContextTag6,
    ExplicitContextTag7, ExplicitContextTag8, ExplicitContextTag9, ExplicitContextTag10,
    ExplicitContextTag11, ExplicitContextTag12, IntegerAsn1, OctetStringAsn1, Optional,
};
use picky_asn1_der::Asn1RawDer;
use picky_asn1_der::application_tag::ApplicationTag;
use picky_krb::data_types::{KerberosTime, PaData, PaEncTsEnc, PrincipalName, Realm};
use picky_krb::messages::{
    AsRep, AsReq, EncAsRepPart, EncTgsRepPart, KdcRep, KdcReq, KdcReqBody, TgsRep, TgsReq,
};
use serde::Deserialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::crypto::{EncryptionType, Key, KeyUsage, unsupported_type};
use crate::keytab::{CURRENT_KEYTAB, PrincipalKeys};
use crate::messages::{
    self, AuthenticatorParts, Credential, VERSION, decode, decrypt, encode, integer, key_of, ms_of,
    number_of, principal_of,
};
use crate::principal::Principal;
use crate::realms::RealmSettings;

pub(crate) struct KdcClient<'a, E> {
    pub(crate) env: &'a E,
    pub(crate) realms: &'a RealmSettings,
    /// The index of the KDC to ask first. It stays at one that answers.
    pub(crate) next_kdc: &'a AtomicUsize,
}

/// Why a client has no ticket, and what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TicketError {
    /// No KDC answers. A later attempt may succeed.
    Unavailable(String),
    Refused(String),
}

pub(crate) enum KdcReply {
    Ticket(Box<KdcRep>),
    Error(Box<KdcError>),
}

/// `KRB-ERROR`. That of `picky-krb` has the wrong type for `cusec`, which some KDCs send.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct KdcError {
    _pvno: ExplicitContextTag0<IntegerAsn1>,
    _msg_type: ExplicitContextTag1<IntegerAsn1>,
    _ctime: Optional<Option<ExplicitContextTag2<KerberosTime>>>,
    _cusec: Optional<Option<ExplicitContextTag3<IntegerAsn1>>>,
    stime: ExplicitContextTag4<KerberosTime>,
    _susec: ExplicitContextTag5<IntegerAsn1>,
    error_code: ExplicitContextTag6<IntegerAsn1>,
    _crealm: Optional<Option<ExplicitContextTag7<Realm>>>,
    _cname: Optional<Option<ExplicitContextTag8<PrincipalName>>>,
    _realm: ExplicitContextTag9<Realm>,
    _sname: ExplicitContextTag10<PrincipalName>,
    #[serde(default)]
    _e_text: Optional<Option<ExplicitContextTag11<Asn1RawDer>>>,
    #[serde(default)]
    e_data: Optional<Option<ExplicitContextTag12<OctetStringAsn1>>>,
}

impl<E: Env> KdcClient<'_, E> {
    /// Gets a ticket-granting ticket. If the KDC wants preauthentication, the second request has an encrypted timestamp.
    pub(crate) async fn first_ticket(
        &self,
        client: &Principal,
        keys: &PrincipalKeys,
    ) -> Result<Credential, TicketError> {
        let service = Principal::ticket_granting(&client.realm, &client.realm);
        // A type that only an older version has would make the KDC choose a key that the keytab lacks.
        let is_current = |of: &EncryptionType| {
            keys.0.iter().any(|(version, key)| key.of == *of && *version == keys.newest_version())
        };
        let types = Vec::from_iter(EncryptionType::ALL.into_iter().filter(is_current));
        let mut proof = None;
        loop {
            let body = self.request_body(Some(client), &service, &types);
            let nonce = number_of(&body.nonce);
            let has_proof = proof.is_some();
            match self
                .exchange(&service.realm, &encode(&AsReq::from(request(10, proof.take(), body))))
                .await?
            {
                KdcReply::Ticket(reply) => {
                    let plain = keys
                        .0
                        .iter()
                        .find_map(|(_, key)| decrypt(key, KeyUsage::AsReply, &reply.enc_part));
                    let plain = plain.ok_or_else(|| TicketError::Refused(outdated_keys(client)))?;
                    return credential_of(*reply, &plain, nonce);
                }
                KdcReply::Error(error)
                    if number_of(&error.error_code) == PREAUTH_REQUIRED && !has_proof =>
                {
                    let of = error
                        .wanted_types()
                        .into_iter()
                        .find(|of| types.contains(of))
                        .unwrap_or(types[0]);
                    proof = keys.of_type(of).next().map(|key| self.encrypted_timestamp(key));
                }
                KdcReply::Error(error) => {
                    return Err(error.explain(client, &service, self.env.wall_ms()));
                }
            }
        }
    }

    /// Gets the ticket for a service. For one of another realm, it follows the KDCs from realm to realm.
    pub(crate) async fn service_ticket(
        &self,
        mut granting: Credential,
        service: &Principal,
    ) -> Result<Credential, TicketError> {
        for _ in 0..REALMS_MAX {
            let realm = granting.service.granted_realm().unwrap_or_default();
            let next_realm = Principal::ticket_granting(&service.realm, realm);
            granting = self
                .next_ticket(&granting, if realm == service.realm { service } else { &next_realm })
                .await?;
            if granting.service == *service {
                return Ok(granting);
            }
            if granting.service.granted_realm().is_none() {
                break;
            }
        }
        Err(TicketError::Refused(format!(
            "the KDCs give a ticket for {}, and not for {service}; name its realm in [domain_realm] of {}",
            granting.service, self.realms.source
        )))
    }

    async fn next_ticket(
        &self,
        granting: &Credential,
        service: &Principal,
    ) -> Result<Credential, TicketError> {
        let key = &granting.session_key;
        let body = self.request_body(None, service, &EncryptionType::ALL);
        let nonce = number_of(&body.nonce);
        let now_ms = self.env.wall_ms();
        let parts = AuthenticatorParts {
            usage: KeyUsage::TgsAuthenticator,
            checksum: (
                key.of.checksum_number(),
                key.checksum(KeyUsage::TgsChecksum, &encode(&body)),
            ),
            now_ms,
            microseconds: microseconds(self.env, now_ms),
            sequence: None,
            options: 0,
        };
        let proof = pa_data(
            PA_TGS_REQ,
            encode(&granting.request(parts, &mut |bytes| self.env.fill_random(bytes))),
        );
        match self
            .exchange(&service.realm, &encode(&TgsReq::from(request(12, Some(proof), body))))
            .await?
        {
            KdcReply::Ticket(reply) => {
                let plain =
                    decrypt(key, KeyUsage::TgsReply, &reply.enc_part).ok_or_else(invalid_reply)?;
                credential_of(*reply, &plain, nonce)
            }
            KdcReply::Error(error) => {
                Err(error.explain(&granting.client, service, self.env.wall_ms()))
            }
        }
    }

    fn request_body(
        &self,
        client: Option<&Principal>,
        service: &Principal,
        types: &[EncryptionType],
    ) -> KdcReqBody {
        KdcReqBody {
            kdc_options: messages::flags(0).into(),
            cname: Optional(client.map(|client| messages::name(client).into())),
            realm: messages::text(&service.realm).into(),
            sname: Optional(Some(messages::name(service).into())),
            from: Optional(None),
            till: messages::time(self.env.wall_ms() + LIFETIME_MS).into(),
            rtime: Optional(None),
            // Some KDCs take the nonce for a signed number of 32 bits.
            nonce: integer((self.env.random_u64() >> 33).cast_signed()).into(),
            etype: Asn1SequenceOf(types.iter().map(|of| integer(*of as i64)).collect()).into(),
            addresses: Optional(None),
            enc_authorization_data: Optional(None),
            additional_tickets: Optional(None),
        }
    }

    fn encrypted_timestamp(&self, key: &Key) -> PaData {
        let now_ms = self.env.wall_ms();
        let timestamp = PaEncTsEnc {
            patimestamp: messages::time(now_ms).into(),
            pausec: Optional(Some(integer(microseconds(self.env, now_ms)).into())),
        };
        pa_data(
            PA_ENC_TIMESTAMP,
            encode(&messages::encrypt(key, KeyUsage::Timestamp, &timestamp, &mut |bytes| {
                self.env.fill_random(bytes)
            })),
        )
    }

    async fn exchange(&self, realm: &str, request: &[u8]) -> Result<KdcReply, TicketError> {
        let kdcs = self.realms.kdcs(realm).map_err(TicketError::Refused)?;
        let mut faults = Vec::new();
        for _ in &kdcs {
            // The index moves on before the wait. The caller may give up earlier, and its next attempt must ask another KDC.
            let index = self.next_kdc.fetch_add(1, Ordering::Relaxed);
            let (host, port) = &kdcs[index % kdcs.len()];
            let fault = match self.env.timeout(KDC_WAIT_MAX, self.send(host, *port, request)).await
            {
                Ok(Ok(bytes)) => match parse_reply(&bytes) {
                    Some(KdcReply::Error(error))
                        if number_of(&error.error_code) == SERVICE_UNAVAILABLE =>
                    {
                        "it is not available".to_owned()
                    }
                    Some(reply) => {
                        self.next_kdc.store(index, Ordering::Relaxed);
                        return Ok(reply);
                    }
                    None => "its answer is not Kerberos".to_owned(),
                },
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no answer in {KDC_WAIT_MAX:?}"),
            };
            faults.push(format!("{host}:{port}: {fault}"));
        }
        Err(TicketError::Unavailable(format!(
            "no KDC of {realm} answers over TCP ({})",
            faults.join("; ")
        )))
    }

    async fn send(&self, host: &str, port: u16, request: &[u8]) -> io::Result<Vec<u8>> {
        let mut connected = Err(io::Error::other("the name has no address"));
        for address in self.env.resolve(host, port).await? {
            connected = self.env.connect(address).await;
            if connected.is_ok() {
                break;
            }
        }
        let mut stream = connected?;
        stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat()).await?;
        let length = u64::from(stream.read_u32().await?);
        let mut reply = Vec::new();
        stream.take(length.min(REPLY_BYTES_MAX)).read_to_end(&mut reply).await?;
        Ok(reply)
    }
}

impl KdcError {
    /// The types of the client's keys, in the KDC's order.
    fn wanted_types(&self) -> Vec<EncryptionType> {
        #[derive(Deserialize)]
        struct KeyHint {
            etype: ExplicitContextTag0<IntegerAsn1>,
        }
        let methods: Option<Asn1SequenceOf<PaData>> =
            self.e_data.0.as_ref().and_then(|bytes| decode(bytes));
        let hints = methods
            .iter()
            .flat_map(|all| all.iter())
            .filter(|one| number_of(&one.padata_type) == PA_ETYPE_INFO2);
        let entries = hints
            .filter_map(|one| decode::<Asn1SequenceOf<Asn1RawDer>>(&one.padata_data))
            .flat_map(|all| all.0);
        entries
            .filter_map(|entry| {
                EncryptionType::by_number(number_of(&decode::<KeyHint>(&entry.0)?.etype))
            })
            .collect()
    }

    /// The codes are those of RFC 4120, section 7.5.9.
    fn explain(&self, client: &Principal, service: &Principal, now_ms: i64) -> TicketError {
        TicketError::Refused(match number_of(&self.error_code) {
            6 => format!("the KDC does not know {client}; correct `principal`"),
            7 if service.granted_realm().is_some() => format!(
                "the KDC does not know {service}, so the two realms do not trust each other; check [domain_realm] in krb5.conf"
            ),
            7 => format!(
                "the KDC does not know {service}; check sasl.kerberos.service.name, and connect to the host name that the broker's principal has"
            ),
            1 | 18 | 23 => format!(
                "the KDC has locked {client}, or that principal or its password has expired"
            ),
            14 => format!(
                "the KDC has no AES key for {client} or for {service} of a type that the client has; add one with ktadd"
            ),
            24 => outdated_keys(client),
            PREAUTH_REQUIRED => format!(
                "the KDC wants more proof from {client} than a key; log in with kinit, and set useTicketCache=true"
            ),
            32 => format!("the ticket of {client} has expired; run kinit"),
            11 | 33 | 37 => {
                let seconds = (ms_of(&self.stime).unwrap_or(now_ms) - now_ms).abs() / 1000;
                format!(
                    "the KDC refuses this machine's time, which is {seconds} s from its own; synchronize the clocks"
                )
            }
            60 => format!(
                "the KDC refuses {client} a ticket for {service}; if the service has +requires_preauth, the client needs it too"
            ),
            code => format!(
                "the KDC refuses {client} a ticket for {service}, with the Kerberos error {code}; its log has the cause"
            ),
        })
    }
}

impl fmt::Display for TicketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (TicketError::Unavailable(text) | TicketError::Refused(text)) = self;
        f.write_str(text)
    }
}

pub(crate) fn parse_reply(bytes: &[u8]) -> Option<KdcReply> {
    let ticket =
        decode::<AsRep>(bytes).map(|reply| reply.0).or_else(|| Some(decode::<TgsRep>(bytes)?.0));
    let error =
        || Some(KdcReply::Error(Box::new(decode::<ApplicationTag<KdcError, 30>>(bytes)?.0)));
    ticket.map(|reply| KdcReply::Ticket(Box::new(reply))).or_else(error)
}

/// The clock has only milliseconds. A peer may take two authenticators with one time for a replay, so the rest is random.
pub(crate) fn microseconds<E: Env>(env: &E, now_ms: i64) -> i64 {
    now_ms.rem_euclid(1000) * 1000 + (env.random_u64() % 1000).cast_signed()
}

fn request(msg_type: i64, proof: Option<PaData>, body: KdcReqBody) -> KdcReq {
    KdcReq {
        pvno: integer(VERSION).into(),
        msg_type: integer(msg_type).into(),
        padata: Optional(proof.map(|proof| Asn1SequenceOf(vec![proof]).into())),
        req_body: body.into(),
    }
}

fn pa_data(of: i64, bytes: Vec<u8>) -> PaData {
    PaData { padata_type: integer(of).into(), padata_data: OctetStringAsn1(bytes).into() }
}

fn credential_of(reply: KdcRep, plain: &[u8], nonce: i64) -> Result<Credential, TicketError> {
    // MIT's KDC uses the second tag for both kinds of reply.
    let part = decode::<EncAsRepPart>(plain)
        .map(|part| part.0)
        .or_else(|| Some(decode::<EncTgsRepPart>(plain)?.0));
    let part = part.filter(|part| number_of(&part.nonce) == nonce).ok_or_else(invalid_reply)?;
    Ok(Credential {
        client: principal_of(&reply.cname, &reply.crealm),
        service: principal_of(&part.sname, &part.srealm),
        ticket: reply.ticket.0,
        session_key: key_of(&part.key).map_err(|number| {
            TicketError::Refused(format!("the session key {}", unsupported_type(number)))
        })?,
        end_ms: ms_of(&part.end_time).ok_or_else(invalid_reply)?,
    })
}

fn invalid_reply() -> TicketError {
    TicketError::Unavailable("the KDC's reply does not belong to the request".to_owned())
}

pub(crate) fn outdated_keys(client: &Principal) -> String {
    format!("the keytab's key of {client} is not the KDC's; {CURRENT_KEYTAB}")
}

const PREAUTH_REQUIRED: i64 = 25;
const SERVICE_UNAVAILABLE: i64 = 29;
const PA_TGS_REQ: i64 = 1;
const PA_ENC_TIMESTAMP: i64 = 2;
const PA_ETYPE_INFO2: i64 = 19;
/// The KDC shortens it to its own limit.
const LIFETIME_MS: i64 = 86_400_000;
const REALMS_MAX: usize = 6;
const KDC_WAIT_MAX: Duration = Duration::from_secs(3);
const REPLY_BYTES_MAX: u64 = 1 << 20;
