//! Forms are macros for scripts: named lists of steps with parameters, so that scripts need not repeat long requests.
//!
//! The step `{ form = "take", member = "b", quiet = true }` stands for the steps of the form `take`. In them, the text
//! `%member` stands for that parameter. Other keys (`quiet`) go to the last step, and `body` adds to its body.

use std::collections::BTreeMap;

use ottla_protocol::json::{Map, Value};
use serde::Deserialize;

/// Forms may use forms, down to this depth.
const DEPTH_MAX: usize = 8;

/// Forms by name.
pub(crate) type ScriptForms = BTreeMap<String, ScriptForm>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScriptForm {
    /// The parameters with their defaults. A default may name other parameters.
    #[serde(default)]
    with: Map<String, Value>,
    steps: Vec<Value>,
}

/// Replaces each step that names a form by the form's steps.
pub(crate) fn expand(forms: &ScriptForms, steps: Value) -> Result<Value, String> {
    let Value::Array(steps) = steps else { return Err("the steps are not a list".to_owned()) };
    expand_to(DEPTH_MAX, forms, steps).map(Value::Array)
}

fn expand_to(depth: usize, forms: &ScriptForms, steps: Vec<Value>) -> Result<Vec<Value>, String> {
    let mut plain = Vec::new();
    for step in steps {
        let (Some(name), Some(keys)) = (step["form"].as_str(), step.as_object()) else {
            plain.push(step);
            continue;
        };
        let form = forms.get(name).ok_or_else(|| format!("unknown form {name}"))?;
        let depth = depth.checked_sub(1).ok_or_else(|| format!("the form {name} uses itself"))?;
        let keys = keys.clone().into_iter().filter(|(key, _)| key != "form");
        let (given, others): (Map<_, _>, Map<_, _>) =
            keys.partition(|(key, _)| form.with.contains_key(key));
        let mut parameters = form.with.clone();
        parameters.extend(given);
        let filled = |step| fill(&fill(step, &parameters)?, &parameters);
        let steps = form.steps.iter().map(filled).collect::<Result<_, _>>()?;
        let mut steps = expand_to(depth, forms, steps)?;
        let last = steps.last_mut().ok_or_else(|| format!("the form {name} has no step"))?;
        for (key, value) in others {
            match (&mut last[&key], value) {
                (Value::Object(body), Value::Object(more)) if key == "body" => body.extend(more),
                (place, value) => *place = value,
            }
        }
        plain.extend(steps);
    }
    Ok(plain)
}

fn fill(value: &Value, parameters: &Map<String, Value>) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) => match text.strip_prefix('%') {
            Some(name) => parameters.get(name).ok_or(format!("unknown parameter {name}"))?.clone(),
            None => value.clone(),
        },
        Value::Array(values) => {
            values.iter().map(|value| fill(value, parameters)).collect::<Result<_, _>>()?
        }
        Value::Object(fields) => {
            let field = |(name, value): (&String, _)| Ok((name.clone(), fill(value, parameters)?));
            Value::Object(fields.iter().map(field).collect::<Result<_, String>>()?)
        }
        other => other.clone(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{ScriptForms, expand};

    fn forms() -> ScriptForms {
        let text = "
            inner = { with = { a = 1, b = ['%a'] }, steps = [{ send = 'X', body = { b = '%b' } }] }
            outer = { with = { c = 2 }, steps = [{ send = 'Y' }, { form = 'inner', a = '%c' }] }
            circle = { steps = [{ form = 'circle' }] }";
        toml::from_str(text).unwrap()
    }

    #[test]
    fn parameters_are_filled_in_and_other_keys_go_to_the_last_step() {
        let steps = json!([{"form": "outer", "c": 3, "quiet": true, "body": {"d": 4}}]);
        let last = json!({"send": "X", "quiet": true, "body": {"b": [3], "d": 4}});
        assert_eq!(expand(&forms(), steps), Ok(json!([{"send": "Y"}, last])));
    }

    #[test]
    fn a_circle_is_refused() {
        let fault = expand(&forms(), json!([{"form": "circle"}]));
        assert_eq!(fault, Err("the form circle uses itself".to_owned()));
    }
}
