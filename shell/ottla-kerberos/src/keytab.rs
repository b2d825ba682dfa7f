//! A keytab: the file with the long-term keys of principals, in format 2 of MIT Kerberos.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_sasl::jaas::LoginModule;
use ottla_trees::IndirectSort;

use crate::crypto::{EncryptionType, Key};
use crate::principal::Principal;
use crate::realms::RealmSettings;
use crate::stored_fields::StoredFields;

pub(crate) struct Keytab(Vec<KeytabEntry>);

struct KeytabEntry {
    principal: Principal,
    version: u32,
    /// `None` for a type other than AES.
    key: Option<Key>,
}

/// The keys of one principal with their versions, the newest first.
#[derive(Default, PartialEq)]
pub(crate) struct PrincipalKeys(pub(crate) Vec<(u32, Key)>);

impl Keytab {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Keytab, &'static str> {
        const DAMAGED: &str = "is damaged or cut short; write it again with ktadd";
        let entries = bytes
            .strip_prefix(&[5, 2])
            .or(bytes.is_empty().then_some(bytes))
            .ok_or("is not a keytab as ktadd, ktutil or ktpass writes it")?;
        let mut rest = StoredFields(entries);
        let mut entries = Vec::new();
        while !rest.0.is_empty() {
            let length = rest.number(4).ok_or(DAMAGED)?.cast_signed();
            let entry = rest.bytes(length.unsigned_abs() as usize).ok_or(DAMAGED)?;
            match length {
                // The space of a removed entry.
                ..0 => {}
                0 => break,
                1.. => entries.push(parse_entry(StoredFields(entry)).ok_or(DAMAGED)?),
            }
        }
        Ok(Keytab(entries))
    }

    pub(crate) fn keys_of(self, principal: &Principal) -> Result<PrincipalKeys, String> {
        const NAMED_MAX: usize = 5;
        // At MIT's KDC, names that differ in case are different principals. So the exact name wins.
        let has_exact = self.0.iter().any(|entry| entry.principal == *principal);
        let (own, others): (Vec<_>, Vec<_>) = self.0.into_iter().partition(|entry| {
            entry.principal == *principal || !has_exact && entry.principal.is_like(principal)
        });
        if own.is_empty() {
            let names = BTreeSet::from_iter(others.iter().map(|entry| entry.principal.to_string()));
            let names = Vec::from_iter(names.into_iter().take(NAMED_MAX)).join(", ");
            let others = if names.is_empty() {
                String::new()
            } else {
                format!(", but it has keys for {names}")
            };
            return Err(format!(
                "has no key for {principal}{others}; correct `principal`, or add its keys with ktadd"
            ));
        }
        // A later entry is newer, if the versions are equal.
        let mut keys = Vec::from_iter(
            own.into_iter().rev().filter_map(|entry| Some((entry.version, entry.key?))),
        );
        keys.indirect_sort_by_key(|(version, _)| std::cmp::Reverse(*version));
        if keys.is_empty() {
            return Err(format!(
                "has no AES key for {principal}, and Ottla takes no other; add one with ktadd"
            ));
        }
        Ok(PrincipalKeys(keys))
    }
}

impl PrincipalKeys {
    /// Waits for the disk.
    pub(crate) fn read(
        disk: &impl Disk,
        path: &Path,
        principal: &Principal,
    ) -> Result<PrincipalKeys, String> {
        PrincipalKeys::find(disk, path, principal)?
    }

    /// The outer error says that the file cannot be read as a keytab, the inner one that it has no key for the principal.
    pub(crate) fn find(
        disk: &impl Disk,
        path: &Path,
        principal: &Principal,
    ) -> Result<Result<PrincipalKeys, String>, String> {
        let name = path.display();
        let bytes = disk
            .read_file(path, KEYTAB_BYTES_MAX)
            .map_err(|error| format!("cannot read the keytab {name}: {error}"))?;
        let keytab = Keytab::parse(&bytes).map_err(|fault| format!("the keytab {name} {fault}"))?;
        Ok(keytab.keys_of(principal).map_err(|fault| format!("the keytab {name} {fault}")))
    }

    /// All versions count, because some tools write 0 or 1 for each.
    pub(crate) fn of_type(&self, of: EncryptionType) -> impl Iterator<Item = &Key> {
        self.0.iter().map(|(_, key)| key).filter(move |key| key.of == of)
    }

    pub(crate) fn newest_version(&self) -> u32 {
        self.0.first().map_or(0, |(version, _)| *version)
    }
}

/// The keytab that Java's `Krb5LoginModule` would use.
pub(crate) fn keytab_of(module: &LoginModule, realms: &RealmSettings) -> Option<PathBuf> {
    let named = module.option("keyTab");
    match module.option("useKeyTab") {
        Some(word) if word.eq_ignore_ascii_case("false") => None,
        Some(_) => named.or(realms.default_keytab()).map(file_path),
        None => named.map(file_path),
    }
}

/// Both Java and MIT Kerberos take the prefix `FILE:`.
pub(crate) fn file_path(name: &str) -> PathBuf {
    match name.split_once(':') {
        Some((kind, path)) if ["FILE", "WRFILE"].contains(&kind.to_ascii_uppercase().as_str()) => {
            path.into()
        }
        _ => name.into(),
    }
}

fn parse_entry(mut fields: StoredFields<'_>) -> Option<KeytabEntry> {
    let count = fields.number(2)?;
    let realm = fields.text(2)?;
    let components = (0..count).map(|_| fields.text(2)).collect::<Option<_>>()?;
    let _name_type_and_time = fields.bytes(8)?;
    let short_version = fields.number(1)?;
    let key = Key::new(fields.number(2)?.into(), fields.counted(2)?);
    let version = fields.number(4).filter(|version| *version != 0).unwrap_or(short_version);
    Some(KeytabEntry { principal: Principal { components, realm }, version, key })
}

pub(crate) const CURRENT_KEYTAB: &str = "copy the keytab of the last ktadd here, or write one at the KDC with `kadmin.local ktadd -norandkey`";
const KEYTAB_BYTES_MAX: u64 = 16 << 20;
