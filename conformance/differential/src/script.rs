//! Reads the test scripts from their TOML files. A script is a sequence of steps, most of which send one request.
//!
//! Each entry of a file becomes one script for each combination of state, API version and case. A state is a list of steps that
//! prepare the broker, and a case is a value that replaces `$case`. All scripts of one file form a family.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_protocol::ApiKey;
use ottla_protocol::json::{Map, Value};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::form::{self, ScriptForms};

/// How files write null, which TOML does not have.
pub(crate) const NULL: &str = "<null>";
/// An object with this key gets all fields of the case merged into it. They replace fields with the same name.
const MERGED: &str = "..case";

/// One script in one version and one case.
#[derive(Debug, Clone)]
pub(crate) struct RequestScript {
    /// `family[/state]/script[/case][@vN]`.
    pub(crate) name: String,
    /// The tested API and its version.
    pub(crate) subject: Option<(ApiKey, i16)>,
    /// Topics to create before the first step, by their name in the script.
    pub(crate) topics: BTreeMap<String, ScriptTopic>,
    pub(crate) steps: Vec<ScriptStep>,
}

impl RequestScript {
    pub(crate) fn family(&self) -> &str {
        self.name.split('/').next().unwrap_or(&self.name)
    }

    /// Whether the script needs the coordinator of share groups' state.
    pub(crate) fn is_about_shares(&self) -> bool {
        self.family().starts_with("share-")
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScriptTopic {
    #[serde(default = "one")]
    pub(crate) partitions: i32,
    #[serde(default)]
    pub(crate) configs: BTreeMap<String, String>,
    /// The replicas of each partition. By default each has one, on any broker.
    #[serde(default)]
    pub(crate) assignments: Vec<Vec<i32>>,
}

fn one() -> i32 {
    1
}

/// One step of a script. One of the fields `send`, `key`, `raw`, `order` and `await` decides what it does.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScriptStep {
    /// Sends a request to the API with this name.
    pub(crate) send: Option<String>,
    /// Sends a request to the API with this number, which need not exist. Needs `version` and `hex`.
    pub(crate) key: Option<i16>,
    /// Sends these hexadecimal bytes.
    pub(crate) raw: Option<String>,
    /// Reads the response to the earlier step whose `later` field has this name.
    #[serde(rename = "await")]
    pub(crate) awaits: Option<String>,
    /// The request in Kafka's JSON. Records can be described, and missing fields get their default values.
    pub(crate) body: Value,
    /// The request in hexadecimal.
    pub(crate) hex: Option<String>,
    /// Hexadecimal bytes after the request.
    pub(crate) tail: String,
    /// Version of the request. By default that of the tested API, or the highest one.
    pub(crate) version: Option<i16>,
    /// Name of the connection.
    pub(crate) on: Option<String>,
    /// The node to connect to; the first one by default.
    pub(crate) node: Option<usize>,
    /// Changes the cluster: `stop 2`, `kill 2`, `start 2` or `settle`.
    pub(crate) order: Option<String>,
    pub(crate) client: Option<String>,
    /// Does not wait for the response. A later step reads it by giving this name in its `await` field.
    pub(crate) later: Option<String>,
    /// No response is expected (acks=0).
    pub(crate) mute: bool,
    /// For `raw`: writes the length before the bytes.
    pub(crate) framed: bool,
    /// For `raw`: closes the sending side after the bytes.
    pub(crate) half_close: bool,
    /// Variables to capture from the response, by JSON pointer.
    pub(crate) capture: BTreeMap<String, String>,
    /// Repeats the request until the response has these values, by JSON pointer.
    pub(crate) until: BTreeMap<String, Value>,
    /// JSON pointer to a list. Elements that do not belong to the script are removed from it.
    pub(crate) mine: Option<String>,
    /// JSON pointer to the only part of the response that is compared.
    pub(crate) only: Option<String>,
    /// Does not compare the response.
    pub(crate) quiet: bool,
    /// Runs the step only in these versions of the tested API.
    pub(crate) versions: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScriptFile {
    #[serde(default)]
    #[expect(dead_code, reason = "for the reader of the file")]
    about: String,
    /// If a file has states, each of its scripts is played once in each of them.
    #[serde(default)]
    states: BTreeMap<String, ScriptState>,
    script: Vec<ScriptEntry>,
}

/// Steps that bring a broker into a state. Their responses are not compared.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScriptState {
    /// The name of the state whose steps run before these.
    after: Option<String>,
    steps: Value,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScriptEntry {
    name: String,
    api: Option<String>,
    /// `all` (needs an API), `2-5` or `7`. By default the highest.
    versions: Option<String>,
    #[serde(default)]
    topics: BTreeMap<String, ScriptTopic>,
    /// Each case creates a script of its own, in which `$case` means its value.
    #[serde(default)]
    cases: toml::Table,
    steps: Value,
}

/// Loads all scripts from the files in `folder`, in the order of the file names. `forms` is the folder of
/// their forms.
pub(crate) fn load(folder: &Path, forms: &Path) -> Result<Vec<RequestScript>, String> {
    let forms: Vec<(String, ScriptForms)> = read_all(forms)?;
    let forms: ScriptForms = forms.into_iter().flat_map(|(_, forms)| forms).collect();
    let mut scripts = Vec::new();
    for (family, file) in read_all::<ScriptFile>(folder)? {
        if file.states.is_empty() {
            scripts.extend(file.scripts(&family, &[], &forms)?);
        }
        for state in file.states.keys() {
            let first = file.steps_to(state, &forms)?;
            scripts.extend(file.scripts(&format!("{family}/{state}"), &first, &forms)?);
        }
    }
    let mut names: Vec<&str> = scripts.iter().map(|script| script.name.as_str()).collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(format!("two scripts are called {}", pair[0])),
        None => Ok(scripts),
    }
}

/// Reads the TOML files of a folder, with their names, in the order of the names.
fn read_all<T: DeserializeOwned>(folder: &Path) -> Result<Vec<(String, T)>, String> {
    let at = |error: std::io::Error| format!("{}: {error}", folder.display());
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(at)? {
        paths.push(entry.map_err(at)?.path());
    }
    paths.sort();
    let mut files = Vec::new();
    for path in paths.iter().filter(|path| path.extension().is_some_and(|end| end == "toml")) {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(path).map_err(at)?;
        let file = toml::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        files.push((name, file));
    }
    Ok(files)
}

fn parse_steps(steps: Value, forms: &ScriptForms) -> Result<Vec<ScriptStep>, String> {
    let steps = with_nulls(form::expand(forms, steps)?);
    serde_json::from_value(steps).map_err(|error| error.to_string())
}

impl ScriptFile {
    /// All scripts of the file, each with the steps `first` before its own.
    fn scripts(
        &self,
        prefix: &str,
        first: &[ScriptStep],
        forms: &ScriptForms,
    ) -> Result<Vec<RequestScript>, String> {
        let mut scripts = Vec::new();
        for entry in &self.script {
            let expanded = entry.expand(prefix, forms, &mut scripts);
            expanded.map_err(|error| format!("{prefix}/{}: {error}", entry.name))?;
        }
        for script in &mut scripts {
            script.steps = [first, &script.steps].concat();
        }
        Ok(scripts)
    }

    fn steps_to(&self, state: &str, forms: &ScriptForms) -> Result<Vec<ScriptStep>, String> {
        let mut name = state;
        let mut steps = Vec::new();
        for _ in 0..=self.states.len() {
            let one = self.states.get(name).ok_or_else(|| format!("unknown state {name}"))?;
            let own = parse_steps(one.steps.clone(), forms)?;
            let quiet = own.into_iter().map(|step| ScriptStep { quiet: true, ..step });
            steps = quiet.chain(steps).collect();
            let Some(before) = &one.after else { return Ok(steps) };
            name = before;
        }
        Err(format!("the states before {state} form a circle"))
    }
}

impl ScriptEntry {
    fn expand(
        &self,
        family: &str,
        forms: &ScriptForms,
        scripts: &mut Vec<RequestScript>,
    ) -> Result<(), String> {
        let key = match &self.api {
            None => None,
            Some(name) => Some(codec::api(name).ok_or_else(|| format!("unknown API {name}"))?),
        };
        let versions: Vec<Option<i16>> = match (key, &self.versions) {
            (None, _) => vec![None],
            (Some(key), None) => vec![Some(*codec::served(key).end())],
            (Some(key), Some(text)) if text == "all" => codec::served(key).map(Some).collect(),
            (Some(_), Some(text)) => range(text)?.map(Some).collect(),
        };
        let cases: Vec<(String, Value)> = match self.cases.is_empty() {
            true => vec![(String::new(), Value::Null)],
            false => {
                let json = |(name, value): (&String, &toml::Value)| {
                    let value = serde_json::to_value(value).map_err(|e| e.to_string())?;
                    Ok::<_, String>((format!("/{name}"), with_nulls(value)))
                };
                self.cases.iter().map(json).collect::<Result<_, _>>()?
            }
        };
        for (case, value) in &cases {
            let steps = parse_steps(with_case(self.steps.clone(), value)?, forms)?;
            for version in &versions {
                scripts.push(self.script(family, key, case, steps.clone(), *version)?);
            }
        }
        Ok(())
    }

    fn script(
        &self,
        family: &str,
        key: Option<ApiKey>,
        case: &str,
        steps: Vec<ScriptStep>,
        version: Option<i16>,
    ) -> Result<RequestScript, String> {
        let mark = match (version, &self.versions) {
            (Some(version), Some(_)) => format!("@v{version}"),
            _ => String::new(),
        };
        let mut kept = Vec::new();
        for step in steps {
            let counts = match (&step.versions, version) {
                (Some(text), Some(version)) => range(text)?.contains(&version),
                _ => true,
            };
            if counts {
                kept.push(step);
            }
        }
        Ok(RequestScript {
            name: format!("{family}/{}{case}{mark}", self.name),
            subject: key.zip(version),
            topics: self.topics.clone(),
            steps: kept,
        })
    }
}

fn range(text: &str) -> Result<std::ops::RangeInclusive<i16>, String> {
    let number = |text: &str| {
        text.trim().parse::<i16>().map_err(|_| format!("invalid range of versions: {text}"))
    };
    match text.split_once('-') {
        Some((low, high)) => Ok(number(low)?..=number(high)?),
        None => Ok(number(text)?..=number(text)?),
    }
}

fn with_nulls(value: Value) -> Value {
    match value {
        Value::String(text) if text == NULL => Value::Null,
        Value::Array(values) => values.into_iter().map(with_nulls).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, value)| (name, with_nulls(value))).collect()
        }
        other => other,
    }
}

/// Inserts the case, or a field of it (`$case.field`), wherever it is named. [`MERGED`] in an object inserts all fields
/// of the case.
fn with_case(value: Value, case: &Value) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) if text == "$case" => case.clone(),
        Value::String(text) if text.starts_with("$case.") => {
            let name = &text["$case.".len()..];
            case.get(name).cloned().ok_or_else(|| format!("the case has no {name}"))?
        }
        Value::Array(values) => {
            values.into_iter().map(|value| with_case(value, case)).collect::<Result<_, _>>()?
        }
        Value::Object(fields) => {
            let mut whole = Map::new();
            let merged = fields.contains_key(MERGED);
            for (name, value) in fields.into_iter().filter(|(name, _)| name != MERGED) {
                whole.insert(name, with_case(value, case)?);
            }
            if merged {
                let more = case.as_object().ok_or("the case is not a table")?;
                whole.extend(more.iter().map(|(k, v)| (k.clone(), v.clone())));
            }
            Value::Object(whole)
        }
        other => other,
    })
}
