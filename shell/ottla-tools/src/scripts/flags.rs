//! Parses a command line by the help text of its script, so that the two cannot disagree.
//!
//! A line of help that begins with `  -` declares a flag: its names, then `VALUE`, `[VALUE]` or `VALUE...`, then two
//! spaces and a description. Code asks for a flag by its first name. A line `verb: description` declares a verb, and the
//! flags below it belong to that verb.

use std::collections::VecDeque;
use std::str::FromStr;
use std::time::Duration;

use ottla_client::TopicPartition;

use crate::scripts::error::{ScriptOutcome, fail, usage};

/// A parsed command line.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ScriptFlags {
    /// Empty if the script has no verbs.
    pub(crate) verb: &'static str,
    /// Flags and their values, in the order of the command line.
    pub(crate) given: Vec<(&'static str, Option<String>)>,
    /// Arguments that belong to no flag.
    pub(crate) words: Vec<String>,
}

/// The library that parses the flags in Kafka's version of the script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FlagSyntax {
    /// The syntax of jopt-simple: a flag may have one dash or two, and words that belong to no flag are ignored.
    Jopt,
    /// The syntax of argparse4j: a flag may be abbreviated. `words` is the number of positional arguments that the script takes.
    Argparse { words: usize, help_code: u8 },
    /// The syntax of getopt: flags are single letters, and several of them may follow one dash.
    Getopt,
}

struct DeclaredFlag {
    verb: &'static str,
    names: Vec<&'static str>,
    value: &'static str,
}

impl ScriptFlags {
    pub(crate) fn parse(
        help: &[&'static str],
        syntax: FlagSyntax,
        mut line: VecDeque<String>,
    ) -> ScriptOutcome<Self> {
        let (declared, verbs) = declarations(help);
        let mut flags = ScriptFlags::default();
        let is_flag = |word: &str| word.len() > 1 && word.starts_with('-');
        while let Some(word) = line.pop_front() {
            if word == "--" {
                flags.words.extend(line.drain(..));
            } else if is_flag(&word) {
                let (name, attached) = split(&word, syntax);
                let flag = find(&declared, flags.verb, name, syntax)?;
                let value = match (flag.value, attached) {
                    ("", Some(letters)) if syntax == FlagSyntax::Getopt => {
                        line.push_front(format!("-{letters}"));
                        None
                    }
                    // `--execute=false` must not execute.
                    ("", Some(text)) if text != "true" => {
                        return usage(format!("Option {name} takes no argument"));
                    }
                    ("", _) => None,
                    (_, Some(text)) => Some(text.to_owned()),
                    (value, None) if value.starts_with('[') => {
                        line.pop_front_if(|next| !is_flag(next))
                    }
                    _ if line.is_empty() => {
                        return usage(format!("Option {name} requires an argument"));
                    }
                    _ => line.pop_front(),
                };
                flags.given.push((flag.names[0], value));
                while let Some(more) =
                    line.pop_front_if(|next| flag.value.ends_with("...") && !is_flag(next))
                {
                    flags.given.push((flag.names[0], Some(more)));
                }
            } else if let Some(verb) =
                verbs.iter().find(|verb| flags.verb.is_empty() && **verb == word)
            {
                flags.verb = verb;
            } else {
                flags.words.push(word);
            }
        }
        if flags.verb.is_empty() && !verbs.is_empty() && !flags.any(&["help", "version"]) {
            return usage(format!("Name one of these commands: {}", verbs.join(", ")));
        }
        match syntax {
            FlagSyntax::Argparse { words, .. } if flags.words.len() > words => {
                usage(format!("unrecognized arguments: '{}'", flags.words[words]))
            }
            _ => Ok(flags),
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| *given == name)
    }

    pub(crate) fn any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.has(name))
    }

    /// The values of a flag that may be repeated.
    pub(crate) fn all(&self, name: &str) -> Vec<&str> {
        let given = self.given.iter().filter(|(given, _)| *given == name);
        given.filter_map(|(_, value)| value.as_deref()).collect()
    }

    pub(crate) fn text(&self, name: &str) -> ScriptOutcome<Option<&str>> {
        match self.all(name)[..] {
            // A repeated flag is an error, except for the single-letter flags of getopt, where the last value counts.
            [_, _, ..] if name.len() > 1 => fail(format!(
                "Found multiple arguments for option {name}, but you asked for only one"
            )),
            ref values => Ok(values.last().copied()),
        }
    }

    pub(crate) fn get<T: FromStr>(&self, name: &str) -> ScriptOutcome<Option<T>> {
        self.text(name)?.map(|text| parsed(name, text)).transpose()
    }

    pub(crate) fn needed<T: FromStr>(&self, name: &str) -> ScriptOutcome<T> {
        self.get(name)?.map_or_else(|| usage(format!("Missing required argument \"[{name}]\"")), Ok)
    }

    /// The items of a value, which commas separate.
    pub(crate) fn list<T: FromStr>(&self, name: &str) -> ScriptOutcome<Vec<T>> {
        let items = self.all(name).into_iter().flat_map(|text| text.split(','));
        items
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(|item| parsed(name, item))
            .collect()
    }

    /// The items of a value as they are spelled in `known`. Letter case does not matter.
    pub(crate) fn choices(
        &self,
        name: &str,
        known: &[&'static str],
    ) -> ScriptOutcome<Vec<&'static str>> {
        let choice = |item: &String| match known.iter().find(|word| word.eq_ignore_ascii_case(item))
        {
            Some(word) => Ok(*word),
            None => usage(format!("Invalid --{name} '{item}': use one of {}", known.join(", "))),
        };
        self.list(name)?.iter().map(choice).collect()
    }

    pub(crate) fn duration(&self, name: &str, default_ms: u64) -> ScriptOutcome<Duration> {
        Ok(Duration::from_millis(self.get(name)?.unwrap_or(default_ms).min(u32::MAX.into())))
    }

    /// From `--topic` and `--partition`.
    pub(crate) fn partition(&self) -> ScriptOutcome<TopicPartition> {
        Ok(TopicPartition::new(self.needed::<String>("topic")?, self.needed("partition")?))
    }

    /// The only one of these flags that was given.
    pub(crate) fn one_of(&self, names: &[&'static str]) -> ScriptOutcome<&'static str> {
        match names.iter().filter(|name| self.has(name)).collect::<Vec<_>>()[..] {
            [name] => Ok(name),
            _ => usage(format!("Command must include exactly one of: --{}", names.join(", --"))),
        }
    }

    /// Rejects a flag together with any of the others.
    pub(crate) fn excludes(&self, name: &str, others: &[&str]) -> ScriptOutcome {
        match others.iter().find(|other| self.has(name) && self.has(other)) {
            Some(other) => {
                usage(format!("Option \"[{name}]\" can't be used with option \"[{other}]\""))
            }
            None => Ok(()),
        }
    }

    /// Rejects any of these flags unless another one is given.
    pub(crate) fn only_with(&self, names: &[&str], other: &str) -> ScriptOutcome {
        match names.iter().find(|name| self.has(name) && !self.has(other)) {
            Some(name) => usage(format!("Option \"[{name}]\" needs option \"[{other}]\"")),
            None => Ok(()),
        }
    }
}

/// Parses the value of a flag, or a part of it.
pub(crate) fn parsed<T: FromStr>(name: &str, text: &str) -> ScriptOutcome<T> {
    text.parse().or_else(|_| fail(format!("Cannot parse argument '{text}' of option {name}")))
}

/// The name of a flag, and the text that is attached to it.
fn split(word: &str, syntax: FlagSyntax) -> (&str, Option<&str>) {
    let bare = word.strip_prefix("--").unwrap_or(&word[1..]);
    if syntax == FlagSyntax::Getopt && !word.starts_with("--") {
        let (letter, rest) = bare.split_at(bare.ceil_char_boundary(1));
        return (letter, Some(rest).filter(|rest| !rest.is_empty()));
    }
    bare.split_once('=').map_or((bare, None), |(name, value)| (name, Some(value)))
}

fn find<'a>(
    declared: &'a [DeclaredFlag],
    verb: &str,
    name: &str,
    syntax: FlagSyntax,
) -> ScriptOutcome<&'a DeclaredFlag> {
    let known = || declared.iter().filter(|flag| flag.verb.is_empty() || flag.verb == verb);
    if let Some(flag) = known().find(|flag| flag.names.contains(&name)) {
        return Ok(flag);
    }
    let longer: Vec<_> =
        known().filter(|flag| flag.names.iter().any(|one| one.starts_with(name))).collect();
    match (syntax, &longer[..]) {
        (FlagSyntax::Argparse { .. }, [flag]) => Ok(flag),
        (FlagSyntax::Argparse { .. }, _) => usage(format!("unrecognized arguments: '--{name}'")),
        (FlagSyntax::Jopt, _) => usage(format!("{name} is not a recognized option")),
        (FlagSyntax::Getopt, _) => usage(format!("invalid option -- '{name}'")),
    }
}

/// The flags and verbs of a help text.
fn declarations(help: &[&'static str]) -> (Vec<DeclaredFlag>, Vec<&'static str>) {
    let mut flags = Vec::new();
    let mut verbs = Vec::new();
    for line in help.iter().flat_map(|text| text.lines()) {
        if line.starts_with("  -") {
            let words = line[2..].split("  ").next().unwrap_or_default().split(' ');
            let (names, value): (Vec<_>, Vec<_>) = words.partition(|word| word.starts_with('-'));
            flags.push(DeclaredFlag {
                verb: verbs.last().copied().unwrap_or_default(),
                names: names.iter().map(|name| name.trim_matches(['-', ','])).collect(),
                value: value.first().copied().unwrap_or_default(),
            });
        } else if let Some((verb, _)) =
            line.split_once(": ").filter(|(verb, _)| !verb.contains(' '))
        {
            verbs.push(verb);
        }
    }
    (flags, verbs)
}
