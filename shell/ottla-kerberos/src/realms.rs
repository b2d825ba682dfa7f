//! What Ottla reads from `krb5.conf`: the default realm, the KDCs, the realms of hosts, and the tolerance for clocks.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use ottla_env::{Disk, FileKind};
use ottla_sasl::jaas;

/// The values of each setting in their order, by its path, as in `realms/EXAMPLE.COM/kdc`. Where one value is needed, the first counts.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct RealmSettings {
    values: BTreeMap<String, Vec<String>>,
    /// The files, for messages.
    pub(crate) source: String,
}

/// Reads a file, or with `true` a folder, into the settings.
type IncludeFiles<'a> = dyn FnMut(&mut RealmSettings, &str, bool) -> Result<(), String> + 'a;

impl RealmSettings {
    /// Reads the file that `KAFKA_OPTS` names, or those of `KRB5_CONFIG`, or else `/etc/krb5.conf` if it exists. Waits for the disk.
    pub(crate) fn of_process(disk: &impl Disk) -> Result<RealmSettings, String> {
        let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
        let named = jaas::kerberos_file_in(&options).map(str::to_owned);
        let named = named.or(std::env::var("KRB5_CONFIG").ok()).filter(|paths| !paths.is_empty());
        let paths = named.as_deref().unwrap_or("/etc/krb5.conf");
        let mut settings = RealmSettings { source: paths.to_owned(), ..RealmSettings::default() };
        let mut files_left = FILES_MAX;
        for path in paths.split(':') {
            // MIT Kerberos skips the absent files of a list.
            let may_be_absent = named.is_none() || paths.contains(':');
            if !may_be_absent || disk.try_exists(Path::new(path)).unwrap_or(true) {
                settings.add_file(disk, Path::new(path), &mut files_left)?;
            }
        }
        settings.override_by_jvm(&options);
        Ok(settings)
    }

    /// Java takes the default realm and its KDCs from two properties, if both are set. Colons separate the KDCs.
    fn override_by_jvm(&mut self, options: &str) {
        if let Some(realm) = jaas::property_in(options, "java.security.krb5.realm")
            && let Some(kdcs) = jaas::property_in(options, "java.security.krb5.kdc")
        {
            self.values.insert("libdefaults/default_realm".to_owned(), vec![realm.to_owned()]);
            let kdcs = kdcs.split(':').map(str::to_owned).collect();
            self.values.insert(format!("realms/{realm}/kdc"), kdcs);
        }
    }

    fn add_file(
        &mut self,
        disk: &impl Disk,
        path: &Path,
        files_left: &mut usize,
    ) -> Result<(), String> {
        let name = path.display();
        *files_left = files_left
            .checked_sub(1)
            .ok_or_else(|| format!("{name}: more than {FILES_MAX} files include each other"))?;
        let bytes = disk
            .read_file(path, FILE_BYTES_MAX)
            .map_err(|error| format!("cannot read {name}: {error}"))?;
        let mut include = |settings: &mut RealmSettings, path: &str, is_folder: bool| {
            let path = Path::new(path);
            if !is_folder {
                return settings.add_file(disk, path, files_left);
            }
            let entries = match disk.read_dir(path) {
                // A container may get the host's file without that folder.
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                listed => {
                    listed.map_err(|error| format!("cannot list {}: {error}", path.display()))?
                }
            };
            // A link may lead to a folder too.
            let is_folder = |name: &String| {
                disk.metadata(&path.join(name)).is_ok_and(|found| found.kind == FileKind::Dir)
            };
            let listed = entries.into_iter().map(|entry| entry.name);
            let mut names =
                Vec::from_iter(listed.filter(|name| is_included(name) && !is_folder(name)));
            names.sort_unstable();
            names.iter().try_for_each(|name| settings.add_file(disk, &path.join(name), files_left))
        };
        self.add_text(&String::from_utf8_lossy(&bytes), &mut include)
            .map_err(|fault| format!("{name}: {fault}"))
    }

    pub(crate) fn add_text(
        &mut self,
        text: &str,
        include: &mut IncludeFiles<'_>,
    ) -> Result<(), String> {
        if text.contains('\0') {
            return Err("save this file as UTF-8".to_owned());
        }
        let mut path: Vec<String> = Vec::new();
        for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
            if line.starts_with(['#', ';']) {
                continue;
            }
            match (line.split_once('='), line.split_once(char::is_whitespace)) {
                (_, Some((word @ ("include" | "includedir"), named))) => {
                    include(self, named.trim(), word == "includedir")?
                }
                _ if line.starts_with('[') => {
                    let section = line[1..].split(']').next().unwrap_or_default().trim();
                    path = vec![section.to_ascii_lowercase()]
                }
                _ if line.starts_with('}') => path.truncate(path.len().saturating_sub(1).max(1)),
                // The brace may stand in the next line.
                (Some((name, value)), _)
                    if matches!(value.trim(), "{" | "")
                        && (value.contains('{') || path == ["realms"]) =>
                {
                    if path.len() == DEPTH_MAX {
                        return Err("a closing brace is missing".to_owned());
                    }
                    path.push(name.trim().to_owned());
                }
                (Some((name, value)), _) => {
                    let key = format!("{}/{}", path.join("/"), name.trim().trim_end_matches('*'));
                    self.values
                        .entry(key)
                        .or_default()
                        .push(value.trim().trim_matches('"').to_owned());
                }
                (None, _) => {}
            }
        }
        Ok(())
    }

    pub(crate) fn default_realm(&self) -> Option<&str> {
        self.first("libdefaults/default_realm")?.split_whitespace().next()
    }

    pub(crate) fn default_cache(&self) -> Option<&str> {
        self.first("libdefaults/default_ccache_name")
    }

    pub(crate) fn default_keytab(&self) -> Option<&str> {
        self.first("libdefaults/default_keytab_name")
    }

    /// How far two clocks may differ.
    pub(crate) fn clock_skew_ms(&self) -> Result<i64, String> {
        let text = self
            .first("libdefaults/clockskew")
            .and_then(|text| text.split_whitespace().next())
            .unwrap_or("300");
        let (count, unit) =
            text.split_at(text.find(|one: char| !one.is_ascii_digit()).unwrap_or(text.len()));
        let unit_ms = [("", 1000), ("s", 1000), ("m", 60_000), ("h", 3_600_000)]
            .into_iter()
            .find(|(name, _)| *name == unit);
        let skew_ms = count
            .parse::<u32>()
            .ok()
            .zip(unit_ms)
            .map(|(count, (_, unit_ms))| i64::from(count) * unit_ms);
        skew_ms.ok_or_else(|| {
            format!("{}: clockskew is {text:?}; write seconds, such as 300", self.source)
        })
    }

    /// Hosts and ports. There is at least one.
    pub(crate) fn kdcs(&self, realm: &str) -> Result<Vec<(String, u16)>, String> {
        let values = self.values.get(&format!("realms/{realm}/kdc")).into_iter().flatten();
        let words = values.flat_map(|value| {
            value.split([' ', '\t', ',']).take_while(|word| !word.starts_with(['#', ';']))
        });
        let kdc = |word: &str| {
            let word = word.trim_start_matches("tcp/");
            let with_port = word
                .rsplit_once(':')
                .filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
            let (host, port) = with_port
                .and_then(|(host, port)| Some((host, port.parse().ok()?)))
                .unwrap_or((word, 88));
            (host.trim_matches(['[', ']']).to_owned(), port)
        };
        let kdcs =
            Vec::from_iter(words.filter(|word| !word.is_empty() && !word.contains("://")).map(kdc));
        if kdcs.is_empty() {
            return Err(format!(
                "{} names no KDC of the realm {realm}, and Ottla does not ask DNS for it; add `kdc = HOST` for that realm in [realms]",
                self.source
            ));
        }
        Ok(kdcs)
    }

    /// The realm of the host's name, or else of the nearest domain above it.
    pub(crate) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        [host]
            .into_iter()
            .chain(domains)
            .find_map(|name| self.first(&format!("domain_realm/{name}")))?
            .split_whitespace()
            .next()
    }

    fn first(&self, path: &str) -> Option<&str> {
        Some(self.values.get(path)?.first()?)
    }
}

/// This leaves out the backups of editors and of package managers.
fn is_included(name: &str) -> bool {
    !name.starts_with('.') && name.ends_with(".conf")
        || name.chars().all(|one| one.is_ascii_alphanumeric() || "-_".contains(one))
}

const FILES_MAX: usize = 100;
const FILE_BYTES_MAX: u64 = 1 << 20;
const DEPTH_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_as_people_write_it_is_read() {
        let text = "\u{feff}# by hand\r\nincludedir /etc/more\r\n[libdefaults]\r\n default_realm = A.COM\r\n clockskew = 2m\r\n default_realm = LATER\r\n\
            [Realms]\nA.COM = {\n kdc = one\n ; kdc = old\n auth_to_local_names = {\n kdc = inner\n }\n kdc=two:750 # second\n}\nB =\n{\n kdc = [::1]:89, ::2\n}\n\
            [domain_realm]\n .b.com = B\n only.b.com = A.COM\n";
        let mut included = Vec::new();
        let mut settings = RealmSettings::default();
        let mut include = |_: &mut RealmSettings, path: &str, is_folder| {
            included.push((path.to_owned(), is_folder));
            Ok(())
        };
        settings.add_text(text, &mut include).unwrap();
        assert_eq!(included, [("/etc/more".to_owned(), true)]);
        assert_eq!(
            (settings.default_realm(), settings.clock_skew_ms()),
            (Some("A.COM"), Ok(120_000))
        );
        assert_eq!(
            settings.kdcs("A.COM").unwrap(),
            [("one".to_owned(), 88), ("two".to_owned(), 750)]
        );
        assert_eq!(settings.kdcs("B").unwrap(), [("::1".to_owned(), 89), ("::2".to_owned(), 88)]);
        let realms =
            ["x.y.b.com", "only.b.com", "b.com", "ab.com"].map(|host| settings.realm_of_host(host));
        assert_eq!(realms, [Some("B"), Some("A.COM"), None, None]);
        settings.override_by_jvm("-Djava.security.krb5.realm=B -Djava.security.krb5.kdc=x:y");
        assert_eq!(settings.default_realm(), Some("B"));
        assert_eq!(settings.kdcs("B").unwrap(), [("x".to_owned(), 88), ("y".to_owned(), 88)]);
    }
}
