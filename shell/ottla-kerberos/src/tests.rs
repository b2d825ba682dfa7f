//! Logins with tickets that the test issues itself. `conformance/kerberos` has a real KDC and real clients.

use ottla_random::SplitMix;
use parking_lot::Mutex;
use picky_asn1::wrapper::{OctetStringAsn1, Optional};
use picky_krb::data_types::{
    EncTicketPart, EncTicketPartInner, Ticket, TicketInner, TransitedEncoding,
};

use crate::acceptor::{AcceptorStep, TicketChecks, TicketRefusal};
use crate::crypto::{EncryptionType, Key, KeyUsage};
use crate::initiator::{InitiatorStep, TicketInitiator};
use crate::keytab::{Keytab, PrincipalKeys};
use crate::messages::{self, Credential, integer};
use crate::principal::Principal;
use crate::replays::ReplayCache;
use crate::rules::NameRules;
use crate::tokens::{self, Sender};

const NOW_MS: i64 = 1_800_000_000_000;
const MINUTE_MS: i64 = 60_000;
const SERVICE: &str = "kafka/host@A";

#[derive(Clone)]
struct TestTicket {
    client: &'static str,
    service: &'static str,
    key: Key,
    version: i64,
    minutes: std::ops::Range<i64>,
    flags: u32,
}

struct TestNode {
    keys: PrincipalKeys,
    replays: Mutex<ReplayCache>,
}

fn principal(name: &str) -> Principal {
    Principal::parse(name, None).unwrap()
}

fn key(of: EncryptionType, byte: u8) -> Key {
    Key::random(of, &mut |bytes| bytes.fill(byte))
}

impl TestTicket {
    fn new(of: EncryptionType) -> TestTicket {
        TestTicket {
            client: "ann/admin@A",
            service: SERVICE,
            key: key(of, 1),
            version: 2,
            minutes: 0..10,
            flags: 0,
        }
    }

    fn issue(&self) -> Credential {
        let [client, service] = [self.client, self.service].map(principal);
        let session_key = key(self.key.of, 9);
        let [start, end] = [self.minutes.start, self.minutes.end]
            .map(|minutes| messages::time(NOW_MS + minutes * MINUTE_MS));
        let part = EncTicketPart::from(EncTicketPartInner {
            flags: messages::flags(self.flags).into(),
            key: messages::key(&session_key).into(),
            crealm: messages::text(&client.realm).into(),
            cname: messages::name(&client).into(),
            transited: TransitedEncoding {
                tr_type: integer(1).into(),
                contents: OctetStringAsn1(Vec::new()).into(),
            }
            .into(),
            auth_time: start.into(),
            starttime: Optional(None),
            endtime: end.into(),
            renew_till: Optional(None),
            caddr: Optional(None),
            authorization_data: Optional(None),
        });
        let mut encrypted =
            messages::encrypt(&self.key, KeyUsage::Ticket, &part, &mut |bytes| bytes.fill(5));
        encrypted.kvno = Optional(Some(integer(self.version).into()));
        let ticket = Ticket::from(TicketInner {
            tkt_vno: integer(5).into(),
            realm: messages::text(&service.realm).into(),
            sname: messages::name(&service).into(),
            enc_part: encrypted.into(),
        });
        Credential { client, service, ticket, session_key, end_ms: i64::MAX }
    }
}

fn begin(credential: &Credential, now_ms: i64, seed: u8) -> (TicketInitiator, Vec<u8>) {
    TicketInitiator::new(credential, now_ms, 7, &mut |bytes| bytes.fill(seed))
}

impl TestNode {
    fn new(of: EncryptionType) -> TestNode {
        TestNode {
            keys: PrincipalKeys(vec![(2, key(of, 2)), (0, key(of, 1))]),
            replays: Mutex::default(),
        }
    }

    fn accept(&self, token: &[u8]) -> Result<AcceptorStep, TicketRefusal> {
        let checks = TicketChecks {
            service: &principal(SERVICE),
            keys: &self.keys,
            rules: &NameRules::parse("DEFAULT", "A").unwrap(),
            replays: &self.replays,
            now_ms: NOW_MS,
            skew_ms: 5 * MINUTE_MS,
        };
        checks.accept(token, &mut |bytes| bytes.fill(3))
    }

    /// `alter` gets each token of the client, with its index.
    fn log_in(
        &self,
        (mut initiator, mut token): (TicketInitiator, Vec<u8>),
        alter: impl Fn(usize, &mut Vec<u8>),
    ) -> Result<String, TicketRefusal> {
        alter(0, &mut token);
        let mut step = self.accept(&token)?;
        for index in 1.. {
            let AcceptorStep::Continue(acceptor, answer) = step else { break };
            let Ok(InitiatorStep::Continue(mut token) | InitiatorStep::Last(mut token)) =
                initiator.step(&answer)
            else {
                return Ok("the client has ended the login".to_owned());
            };
            alter(index, &mut token);
            step = acceptor.step(&token)?;
            if let AcceptorStep::Done(user) = step {
                return Ok(user);
            }
        }
        unreachable!("a first token never ends a login")
    }
}

#[test]
fn each_type_logs_in_once_with_each_authenticator() {
    for of in EncryptionType::ALL {
        let node = TestNode::new(of);
        let credential = TestTicket::new(of).issue();
        let log_in = |seed| node.log_in(begin(&credential, NOW_MS, seed), |_, _| ());
        assert_eq!(log_in(1).unwrap(), "ann");
        assert_eq!(log_in(2).unwrap(), "ann", "another client may have the same time");
        let repeated = log_in(1).unwrap_err();
        assert!(
            repeated.is_temporary() && repeated.to_string().contains("a second time"),
            "{repeated}"
        );
    }
}

#[test]
fn a_bad_ticket_is_refused_with_its_fix() {
    let of = EncryptionType::Aes256Sha384;
    let good = TestTicket::new(of);
    let cases = [
        (
            TestTicket { minutes: -20..-6, ..good.clone() },
            0,
            false,
            "has expired 360 s ago; run kinit",
        ),
        (TestTicket { minutes: 6..20, ..good.clone() }, 0, true, "not valid yet"),
        (TestTicket { flags: 1 << 24, ..good.clone() }, 0, true, "kinit -v"),
        (good.clone(), 6, false, "is 360 s ahead of this node's"),
        (good.clone(), -6, false, "is 360 s behind this node's"),
        (
            TestTicket { service: "http/host@A", key: key(of, 4), ..good.clone() },
            0,
            false,
            "is for http/host@A",
        ),
        (
            TestTicket { service: "kafka/host@B", key: key(of, 4), ..good.clone() },
            0,
            false,
            "is for kafka/host@B",
        ),
        (TestTicket { client: "ann@B", ..good.clone() }, 0, false, "no rule maps ann@B"),
        (TestTicket { key: key(of, 4), ..good.clone() }, 0, false, "ktadd -norandkey"),
        (TestTicket { key: key(of, 4), version: 3, ..good.clone() }, 0, true, "key version 3"),
        (
            TestTicket { key: key(of, 4), version: 1, ..good.clone() },
            0,
            false,
            "needs a new ticket",
        ),
        (TestTicket::new(EncryptionType::Aes128Sha1), 0, false, "aes128-cts-hmac-sha1-96"),
    ];
    for (ticket, minutes_ahead, is_temporary, text) in cases {
        let (_, token) = begin(&ticket.issue(), NOW_MS + minutes_ahead * MINUTE_MS, 1);
        let refusal = TestNode::new(of).accept(&token).err().expect(text);
        assert!(
            refusal.to_string().contains(text) && refusal.is_temporary() == is_temporary,
            "{refusal:?}"
        );
    }
    let stolen = Credential { client: principal("root@A"), ..good.issue() };
    assert!(TestNode::new(of).accept(&begin(&stolen, NOW_MS, 1).1).is_err());
}

#[test]
fn a_ticket_for_another_name_of_the_account_logs_in() {
    let of = EncryptionType::Aes256Sha1;
    let credential = TestTicket { service: "kafka/balancer@A", ..TestTicket::new(of) }.issue();
    assert_eq!(TestNode::new(of).log_in(begin(&credential, NOW_MS, 1), |_, _| ()).unwrap(), "ann");
}

#[test]
fn the_last_sequence_number_counts_only_if_the_client_asks_for_it() {
    let of = EncryptionType::Aes256Sha1;
    let credential = TestTicket::new(of).issue();
    for (flags, logs_in) in [(16 | 32, true), (4 | 32, false), (8 | 32, false)] {
        let checksum = [&16_u32.to_le_bytes()[..], &[0; 16], &u32::to_le_bytes(flags)].concat();
        let parts = messages::AuthenticatorParts {
            usage: KeyUsage::Authenticator,
            checksum: (tokens::GSS_CHECKSUM, checksum),
            now_ms: NOW_MS,
            microseconds: 7,
            sequence: Some(777),
            options: 0,
        };
        let first = tokens::request(&credential.request(parts, &mut |bytes| bytes.fill(1)));
        let Ok(AcceptorStep::Continue(acceptor, _)) = TestNode::new(of).accept(&first) else {
            panic!("the ticket is valid")
        };
        let choice = &tokens::NO_SECURITY_LAYER;
        let last =
            tokens::wrap(&credential.session_key, tokens::Sender::Initiator, false, 0, choice);
        assert_eq!(acceptor.step(&last).is_ok(), logs_in, "flags {flags}");
    }
}

/// Bytes that no key protects, such as the version of the protocol, may change. None may change the user.
#[test]
fn no_altered_token_names_another_user() {
    let of = EncryptionType::Aes128Sha256;
    let credential = TestTicket::new(of).issue();
    let first = begin(&credential, NOW_MS, 1).1;
    let request = tokens::parse_request(&first).unwrap().0;
    let protected = [&request.ticket.0.0.enc_part.cipher.0.0, &request.authenticator.cipher.0.0]
        .map(|cipher| {
            let start = first.windows(cipher.len()).position(|bytes| bytes == &cipher[..]).unwrap();
            start..start + cipher.len()
        });
    for (index, length) in [(0, first.len()), (2, 36)] {
        for at in 0..length {
            let alter = |own: usize, token: &mut Vec<u8>| {
                token
                    .iter_mut()
                    .skip(at)
                    .take(usize::from(own == index))
                    .for_each(|byte| *byte ^= 1)
            };
            if let Ok(user) = TestNode::new(of).log_in(begin(&credential, NOW_MS, 1), alter) {
                assert!(
                    user == "ann"
                        && index == 0
                        && !protected.iter().any(|range| range.contains(&at)),
                    "token {index}, byte {at}: {user}"
                );
            }
        }
    }
}

#[test]
fn a_sealed_and_rotated_wrap_token_is_read() {
    let key = key(EncryptionType::Aes256Sha1, 1);
    let mut header = [5, 4, 2, 0xff, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2];
    let mut body =
        key.encrypt(KeyUsage::InitiatorWrap, &[&b"textxxx"[..], &header].concat(), &mut |bytes| {
            bytes.fill(1)
        });
    body.rotate_right(28);
    header[7] = 28;
    let token = [&header[..], &body].concat();
    assert_eq!(tokens::unwrap(&key, Sender::Initiator, &token), Some((258, b"text".to_vec())));
    assert_eq!(tokens::unwrap(&key, Sender::Acceptor, &token), None);
}

fn keytab_entry(host: &str, version: u8, key_type: u8, key: &[u8]) -> Vec<u8> {
    let names =
        [&[0, 2, 0, 1, b'A', 0, 5][..], b"kafka", &[0, host.len() as u8], host.as_bytes()].concat();
    let entry = [&names[..], &[0; 8], &[version, 0, key_type, 0, key.len() as u8], key].concat();
    [&(entry.len() as u32).to_be_bytes()[..], &entry].concat()
}

fn keytab() -> Vec<u8> {
    let removed = [&(-3_i32).to_be_bytes()[..], &[0; 3]].concat();
    [
        vec![5, 2],
        keytab_entry("host", 0, 17, &[1; 16]),
        removed,
        keytab_entry("host", 3, 18, &[2; 32]),
        keytab_entry("old", 1, 23, &[3; 16]),
    ]
    .concat()
}

#[test]
fn a_keytab_gives_the_aes_keys_of_one_principal() {
    let keys_of = |name| Keytab::parse(&keytab()).unwrap().keys_of(&principal(name));
    let expected =
        vec![(3, key(EncryptionType::Aes256Sha1, 2)), (0, key(EncryptionType::Aes128Sha1, 1))];
    assert!(keys_of(SERVICE) == Ok(PrincipalKeys(expected)));
    assert!(keys_of("kafka/old@A").err().unwrap().starts_with("has no AES key"));
    assert!(keys_of("kafka/HOST@A") == keys_of(SERVICE));
    assert!(
        keys_of("kafka/other@A")
            .err()
            .unwrap()
            .contains("it has keys for kafka/host@A, kafka/old@A")
    );
    assert!(Keytab::parse(&keytab()[..20]).is_err());
}

#[test]
fn no_parser_panics_on_altered_input() {
    let credential = TestTicket::new(EncryptionType::Aes128Sha1).issue();
    let token = begin(&credential, NOW_MS, 1).1;
    let request = tokens::parse_request(&token).unwrap().0;
    let samples = [
        messages::decrypt(&credential.session_key, KeyUsage::Authenticator, &request.authenticator)
            .unwrap(),
        messages::decrypt(
            &key(EncryptionType::Aes128Sha1, 1),
            KeyUsage::Ticket,
            &request.ticket.0.0.enc_part,
        )
        .unwrap(),
        token,
        keytab(),
        tokens::wrap(&credential.session_key, Sender::Initiator, false, 1, b"text"),
        b"a/b@A\nRULE:[2:$1@$0](.*)s/(a)@.*/$1/g/L,DEFAULT".to_vec(),
    ];
    let mut random = SplitMix::new(1);
    let mut accepted = 0;
    for _ in 0..6000 {
        let mut bytes = random.pick(&samples).clone();
        for _ in 0..=random.below(3) {
            let at = random.below(bytes.len());
            bytes[at] =
                *random.pick(&[0, 1, 0x7f, 0x80, 0x84, 0x88, 0xff, b'$', b'/', bytes[at] ^ 1]);
        }
        bytes.truncate(random.below(bytes.len() * 8));
        crate::parse_everything(&bytes);
        accepted += usize::from(tokens::parse_request(&bytes).is_some());
    }
    assert!(accepted > 100, "only {accepted} altered tokens get past the parser");
}
