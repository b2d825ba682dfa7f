//! Java's login configuration: the users and passwords in `sasl.jaas.config`, and in files that `KAFKA_OPTS` names.
//!
//! ```text
//! org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="a" user_ann="b";
//! ```

use std::fmt;

/// Prefix of the options that hold a user and the user's password.
const USER: &str = "user_";

/// One login module with its options, in their order.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    /// Name of the Java class.
    pub class: String,
    options: Vec<(String, String)>,
}

/// Leaves out the values: they are passwords.
impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.options.iter().map(|(name, _)| name.as_str()).collect();
        f.debug_struct("LoginModule").field("class", &self.class).field("options", &names).finish()
    }
}

impl LoginModule {
    /// A module without options.
    pub fn new(class: &str) -> LoginModule {
        LoginModule { class: class.to_owned(), options: Vec::new() }
    }

    /// Adds an option.
    pub fn set(&mut self, name: &str, value: &str) {
        self.options.push((name.to_owned(), value.to_owned()));
    }

    /// Adds a `user_NAME` option.
    pub fn add_user(&mut self, user: &str, password: &str) {
        self.set(&format!("{USER}{user}"), password);
    }

    /// Replaces each `${name}` in the values by a property of Java, as Java does in login files.
    ///
    /// # Errors
    /// A property is not set, or is empty. The message names only the option: the text may be part of a password.
    pub fn expand<'a>(&mut self, property: impl Fn(&str) -> Option<&'a str>) -> Result<(), String> {
        for (option, value) in &mut self.options {
            let mut expanded = String::new();
            let mut rest = value.as_str();
            while let Some((before, after)) = rest.split_once("${")
                && let Some((name, after)) = after.split_once('}')
            {
                let found = match name {
                    "/" => Some("/"),
                    // Java leaves `${{…}}` as it is.
                    _ if name.starts_with('{') => {
                        Some(&rest[before.len()..rest.len() - after.len()])
                    }
                    _ => property(name).filter(|text| !text.is_empty()),
                };
                let missing =
                    || format!("{option} refers to a Java property by ${{…}} that is not set");
                expanded.extend([before, found.ok_or_else(missing)?]);
                rest = after;
            }
            *value = expanded + rest;
        }
        Ok(())
    }

    /// Whether this is Kafka's login module for the SASL mechanism, judging by its class name.
    pub fn serves(&self, mechanism: &str) -> bool {
        let family = mechanism.split('-').next().unwrap_or_default();
        let family = if family.eq_ignore_ascii_case("GSSAPI") { "Krb5" } else { family };
        let class = self.class.rsplit('.').next().unwrap_or_default();
        class.eq_ignore_ascii_case(&format!("{family}LoginModule"))
    }

    /// The text that [`module`] reads, with all passwords.
    pub fn reveal(&self) -> String {
        format!("{} required {};", in_quotes(&self.class), self.reveal_options())
    }

    /// The text that [`options`] reads, with all passwords.
    pub fn reveal_options(&self) -> String {
        let options = self
            .options
            .iter()
            .map(|(name, value)| format!("{}={}", in_quotes(name), in_quotes(value)));
        options.collect::<Vec<_>>().join(" ")
    }

    /// The options whose names begin with `prefix`, without it.
    pub fn prefixed(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        self.options
            .iter()
            .filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
    }

    /// The value of an option, such as `username`.
    pub fn option(&self, name: &str) -> Option<&str> {
        // If an option is repeated, its last value counts, as in Java.
        let mut found = self.options.iter().rev().filter(|(key, _)| key == name);
        found.next().map(|(_, value)| value.as_str())
    }

    /// The users that `user_NAME` options define, with their passwords.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.prefixed(USER)
    }

    /// The password of a user that a `user_NAME` option defines.
    pub fn password(&self, user: &str) -> Option<&str> {
        self.users().filter(|(name, _)| *name == user).last().map(|(_, password)| password)
    }
}

/// Reads the value of `sasl.jaas.config`: one login module.
///
/// # Errors
/// If the text is malformed. The message names the fault and none of the values, which may be passwords.
pub fn module(text: &str) -> Result<LoginModule, String> {
    let mut words = Words::new(text);
    let module = read_module(&mut words)?;
    match words.next()? {
        None => Ok(module),
        Some(_) => {
            Err("there is something after the first `;`; only one login module is allowed"
                .to_owned())
        }
    }
}

/// Reads the options of a module alone: `user_ann="a" user_bob="b"`.
///
/// # Errors
/// Those of [`module`].
pub fn options(text: &str) -> Result<LoginModule, String> {
    module(&format!("Module required {}\n;", text.trim_end().trim_end_matches(';')))
}

/// The login file that the options of a JVM name, as in `KAFKA_OPTS`.
pub fn file_in(jvm_options: &str) -> Option<&str> {
    path_after(jvm_options, "-Djava.security.auth.login.config=")
}

/// The `krb5.conf` that the options of a JVM name.
pub fn kerberos_file_in(jvm_options: &str) -> Option<&str> {
    path_after(jvm_options, "-Djava.security.krb5.conf=")
}

/// The value that the options of a JVM give a system property.
pub fn property_in<'a>(jvm_options: &'a str, name: &str) -> Option<&'a str> {
    path_after(jvm_options, &format!("-D{name}="))
}

fn path_after<'a>(jvm_options: &'a str, option: &str) -> Option<&'a str> {
    let (_, rest) = jvm_options.rsplit_once(option)?;
    // A second `=` tells Java to read no other file.
    let path =
        rest.trim_start_matches('=').split(char::is_whitespace).next()?.trim_matches(['"', '\'']);
    Some(path.strip_prefix("file:").unwrap_or(path)).filter(|path| !path.is_empty())
}

/// Reads a file of sections, `KafkaServer { module…; };`.
///
/// # Errors
/// If the text is malformed. The message names the fault and none of the values, which may be passwords.
pub fn sections(text: &str) -> Result<Vec<(String, Vec<LoginModule>)>, String> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut words = Words::new(text);
    let mut sections = Vec::new();
    while let Some(word) = words.next()? {
        let Word::Text(name) = word else {
            return Err("a section begins with its name".to_owned());
        };
        if words.next()? != Some(Word::Sign('{')) {
            return Err(format!("section {name}: `{{` is missing"));
        }
        let mut modules = Vec::new();
        while !words.skips('}')? {
            modules
                .push(read_module(&mut words).map_err(|fault| format!("section {name}: {fault}"))?);
        }
        if !words.skips(';')? {
            return Err(format!("section {name}: `;` is missing after `}}`"));
        }
        sections.push((name, modules));
    }
    Ok(sections)
}

fn read_module(words: &mut Words<'_>) -> Result<LoginModule, String> {
    let Some(Word::Text(class)) = words.next()? else {
        return Err("the name of a login module is missing".to_owned());
    };
    const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
    match words.next()? {
        Some(Word::Text(flag)) if FLAGS.iter().any(|known| flag.eq_ignore_ascii_case(known)) => {}
        _ => return Err(format!("`required` is missing after {}", shown(&class))),
    }
    let mut options = Vec::new();
    loop {
        let name = match words.next()? {
            Some(Word::Sign(';')) => return Ok(LoginModule { class, options }),
            Some(Word::Text(name)) => name,
            Some(Word::Sign(sign)) => return Err(format!("`{sign}` is not the name of an option")),
            None => return Err("`;` is missing at the end".to_owned()),
        };
        if !words.skips('=')? {
            return Err(format!("`=` is missing after {}", shown(&name)));
        }
        match words.next()? {
            Some(Word::Text(value)) => options.push((name, value)),
            _ => {
                return Err(format!(
                    "the value of {} is missing; write it in double quotes",
                    shown(&name)
                ));
            }
        }
    }
}

/// The word to show in an error message. Unexpected words are hidden, because they may be the rest of a password with a space or a
/// quote in it.
fn shown(word: &str) -> &str {
    let is_name = ["username", "password"].contains(&word)
        || word.starts_with(USER)
        || word.ends_with("Module");
    if is_name { word } else { "a word that may belong to a password" }
}

fn in_quotes(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[derive(Debug, PartialEq, Eq)]
enum Word {
    /// A token of the configuration that is a word, or a text in quotes.
    Text(String),
    Sign(char),
}

/// Splits a text as Java's tokenizer does.
struct Words<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
}

impl<'a> Words<'a> {
    fn new(text: &'a str) -> Words<'a> {
        Words { rest: text.chars().peekable() }
    }

    /// Skips a sign if it is the next word.
    fn skips(&mut self, sign: char) -> Result<bool, String> {
        self.skip_blanks()?;
        Ok(self.rest.next_if_eq(&sign).is_some())
    }

    fn next(&mut self) -> Result<Option<Word>, String> {
        self.skip_blanks()?;
        let Some(first) = self.rest.next() else { return Ok(None) };
        match first {
            '"' | '\'' => self.quoted(first).map(|text| Some(Word::Text(text))),
            '{' | '}' | ';' | '=' => Ok(Some(Word::Sign(first))),
            _ => {
                let mut word = String::from(first);
                let ends = |c: &char| c.is_whitespace() || "{};=\"'".contains(*c);
                while let Some(c) = self.rest.next_if(|c| !ends(c)) {
                    word.push(c);
                }
                Ok(Some(Word::Text(word)))
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, String> {
        let mut text = String::new();
        loop {
            match self.rest.next() {
                Some(c) if c == quote => return Ok(text),
                Some('\\') => match self.rest.next() {
                    Some('n') => text.push('\n'),
                    Some('r') => text.push('\r'),
                    Some('t') => text.push('\t'),
                    Some(c) => text.push(c),
                    None => break,
                },
                Some(c) => text.push(c),
                None => break,
            }
        }
        Err(format!("a closing {quote} is missing"))
    }

    /// Skips white space and comments.
    fn skip_blanks(&mut self) -> Result<(), String> {
        loop {
            while self.rest.next_if(|c| c.is_whitespace()).is_some() {}
            let mut ahead = self.rest.clone();
            match (ahead.next(), ahead.next()) {
                (Some('/'), Some('/')) => while self.rest.next_if(|c| *c != '\n').is_some() {},
                (Some('/'), Some('*')) => {
                    self.rest = ahead;
                    let mut last = ' ';
                    loop {
                        match self.rest.next() {
                            Some('/') if last == '*' => break,
                            Some(c) => last = c,
                            None => return Err("a closing */ is missing".to_owned()),
                        }
                    }
                }
                _ => return Ok(()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
