//! YAML as a tree whose nodes know their lines. A scalar keeps the text that was typed, so `no`, `007` and `1e3` never change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::path::Path;
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

#[derive(Debug, Clone)]
pub(crate) struct YamlNode {
    pub(crate) location: FileLocation,
    value: Arc<YamlValue>,
}

#[derive(Debug)]
enum YamlValue {
    Null,
    Text(String),
    List(Vec<YamlNode>),
    /// A value has the location of its key.
    Map(Vec<(String, YamlNode)>),
}

#[derive(Debug, Clone)]
pub struct FileLocation {
    pub(crate) file: Arc<Path>,
    pub(crate) line: usize,
}

/// An error begins with its file and line.
pub(crate) type Parsed<T> = Result<T, String>;

/// The documents of a file.
pub(crate) fn parse(file: &Path, text: &str) -> Parsed<Vec<YamlNode>> {
    let location = FileLocation { file: file.into(), line: 1 };
    let mut reader = YamlReader {
        parser: Parser::new_from_str(text),
        text,
        location,
        anchors: BTreeMap::new(),
        size: 0,
        alias_size: 0,
    };
    let mut documents = Vec::new();
    loop {
        match reader.next_event()? {
            Event::StreamEnd => return Ok(documents),
            Event::DocumentStart(_) => documents.extend(reader.node(0)?),
            _ => {}
        }
    }
}

struct YamlReader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    text: &'a str,
    /// The location of the last event.
    location: FileLocation,
    anchors: BTreeMap<usize, (YamlNode, usize)>,
    /// The bytes of the nodes so far, with their aliases expanded, and the part of them that aliases add.
    size: usize,
    alias_size: usize,
}

impl<'a> YamlReader<'a> {
    fn next_event(&mut self) -> Parsed<Event<'a>> {
        match self.parser.next() {
            None => Ok(Event::StreamEnd),
            Some(Ok((event, span))) => {
                self.location.line = span.start.line();
                Ok(event)
            }
            Some(Err(error)) => {
                self.location.line = error.marker().line();
                let line =
                    self.text.lines().nth(self.location.line.saturating_sub(1)).unwrap_or_default();
                let advice = match line {
                    _ if line.contains('\t') => "indent with spaces, not with tabs",
                    _ if line.contains('*') => "put a * in quotes",
                    _ => "check the indentation, and put a text with special signs in quotes",
                };
                Err(self
                    .location
                    .error(format_args!("this is not YAML: {}; {advice}", error.info())))
            }
        }
    }

    /// `None` at the end of a list or a map.
    fn node(&mut self, depth: usize) -> Parsed<Option<YamlNode>> {
        let event = self.next_event()?;
        let location = self.location.clone();
        let size_before = self.size;
        self.size += NODE_BYTES;
        let (anchor, value) = match event {
            _ if depth > DEPTH_MAX => {
                return Err(
                    location.error(format_args!("the file nests deeper than {DEPTH_MAX} levels"))
                );
            }
            Event::Alias(anchor) => return self.alias(anchor).map(Some),
            Event::Scalar(.., Some(tag))
            | Event::SequenceStart(_, Some(tag))
            | Event::MappingStart(_, Some(tag))
                if tag.suffix != "str" =>
            {
                return Err(location.error(format_args!(
                    "the tag !{} has no meaning here; write the value itself",
                    tag.suffix
                )));
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None)
                if matches!(&*text, "" | "~" | "null") =>
            {
                (anchor, YamlValue::Null)
            }
            Event::Scalar(text, _, anchor, _) => {
                self.size += text.len();
                (anchor, YamlValue::Text(text.into_owned()))
            }
            Event::SequenceStart(anchor, _) => (
                anchor,
                YamlValue::List(
                    std::iter::from_fn(|| self.node(depth + 1).transpose())
                        .collect::<Parsed<_>>()?,
                ),
            ),
            Event::MappingStart(anchor, _) => (anchor, YamlValue::Map(self.entries(depth + 1)?)),
            _ => return Ok(None),
        };
        let node = YamlNode { location, value: Arc::new(value) };
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), self.size - size_before));
        }
        Ok(Some(node))
    }

    fn alias(&mut self, anchor: usize) -> Parsed<YamlNode> {
        let (node, size) = self
            .anchors
            .get(&anchor)
            .ok_or_else(|| self.location.error("an alias cannot stand inside its own anchor"))?;
        self.size += size;
        self.alias_size += size;
        if self.alias_size > ALIAS_BYTES_MAX {
            return Err(self.location.error(format_args!(
                "the aliases expand to more than {} MiB; nest fewer of them",
                ALIAS_BYTES_MAX >> 20
            )));
        }
        Ok(node.clone())
    }

    /// The key `<<` adds those entries of other maps that this one lacks.
    fn entries(&mut self, depth: usize) -> Parsed<Vec<(String, YamlNode)>> {
        let mut entries = Vec::new();
        let mut merged = Vec::new();
        let mut names = BTreeSet::new();
        while let Some(key) = self.node(depth)? {
            let name = key.text()?.to_owned();
            let value = self.node(depth)?.ok_or_else(|| key.error("a value is missing"))?;
            if !names.insert(name.clone()) {
                return Err(key.error(format_args!("{name:?} stands twice; join the two entries")));
            }
            match name.as_str() {
                "<<" => merged = value.items().to_vec(),
                _ => entries.push((name, YamlNode { location: key.location, ..value })),
            }
        }
        for map in &merged {
            entries.extend(
                map.entries()?.iter().filter(|(name, _)| names.insert(name.clone())).cloned(),
            );
        }
        Ok(entries)
    }
}

impl YamlNode {
    pub(crate) fn error(&self, text: impl Display) -> String {
        self.location.error(text)
    }

    pub(crate) fn text(&self) -> Parsed<&str> {
        match &*self.value {
            YamlValue::Text(text) => Ok(text),
            YamlValue::Null => {
                Err(self
                    .error("a value is missing; write an empty text or the word null in quotes"))
            }
            _ => Err(self.error("a single value must stand here, not a list or a map")),
        }
    }

    pub(crate) fn read<T, E: Display>(&self, read: impl FnOnce(&str) -> Result<T, E>) -> Parsed<T> {
        let text = self.text()?;
        read(text).map_err(|error| self.error(format_args!("{text:?}: {error}")))
    }

    /// A single value counts as a list of one.
    pub(crate) fn items(&self) -> &[YamlNode] {
        match &*self.value {
            YamlValue::Null => &[],
            YamlValue::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub(crate) fn entries(&self) -> Parsed<&[(String, YamlNode)]> {
        match &*self.value {
            YamlValue::Null => Ok(&[]),
            YamlValue::Map(entries) => Ok(entries),
            _ => Err(self.error(
                "lines such as `NAME: …` must stand here, with a space after the colon and no dash",
            )),
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(*self.value, YamlValue::Null)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&YamlNode> {
        self.entries().ok()?.iter().find(|(own, _)| own == name).map(|(_, value)| value)
    }

    pub(crate) fn require(&self, name: &str) -> Parsed<&YamlNode> {
        self.get(name).ok_or_else(|| self.error(format_args!("the field {name} is missing")))
    }

    /// The fields of a map that may have no others, except those that begin with `x-`, which can hold anchors.
    pub(crate) fn fields<const N: usize>(
        &self,
        names: [&str; N],
    ) -> Parsed<[Option<&YamlNode>; N]> {
        let is_known = |name: &str| names.contains(&name) || name.starts_with("x-");
        let Some((name, value)) = self.entries()?.iter().find(|(name, _)| !is_known(name)) else {
            return Ok(names.map(|name| self.get(name)));
        };
        let nearest = names.iter().find(|known| strsim::jaro_winkler(known, name) > 0.85);
        let advice = match nearest {
            _ if name.contains('.') && names.contains(&"config") => {
                "a setting belongs below config".to_owned()
            }
            Some(nearest) => format!("did you mean {nearest}?"),
            None => format!("the fields here are {}", names.join(", ")),
        };
        Err(value.error(format_args!("the field {name:?} is unknown; {advice}")))
    }
}

impl FileLocation {
    pub(crate) fn error(&self, text: impl Display) -> String {
        format!("{self}: {text}")
    }
}

impl Display for FileLocation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.file.display(), self.line)
    }
}

/// A text as a scalar that every reader of YAML takes for that text, or for the integer with those digits.
pub(crate) fn scalar(text: &str) -> String {
    let is_word = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
        && !["null", "true", "false", "yes", "no", "y", "n", "on", "off"]
            .contains(&text.to_ascii_lowercase().as_str());
    if is_word || text.parse::<i64>().is_ok_and(|number| number.to_string() == text) {
        return text.to_owned();
    }
    let is_unprintable = |letter: char| {
        letter.is_control()
            || matches!(letter, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
    };
    if !text.contains(is_unprintable) {
        return format!("'{}'", text.replace('\'', "''"));
    }
    let escaped = |letter: char| {
        if is_unprintable(letter) {
            format!("\\u{:04x}", u32::from(letter))
        } else {
            letter.to_string()
        }
    };
    serde_json::Value::from(text).to_string().chars().map(escaped).collect()
}

const DEPTH_MAX: usize = 40;
const NODE_BYTES: usize = 16;
const ALIAS_BYTES_MAX: usize = 64 << 20;
