//! Finds the faults for which Java's parser refuses a new schema. Registries in use hold many schemas that have them.

use super::model::{AvroSchema, AvroShape};
use crate::error::SchemaError;
use crate::json_text::JsonText;
use crate::limits::{MAX_COMPARISON_STEPS, MAX_PAYLOAD_DEPTH};

impl AvroSchema {
    pub(crate) fn flaws(&self) -> Vec<SchemaError> {
        let mut flaws = Vec::new();
        let mut steps = MAX_COMPARISON_STEPS;
        for this in &self.types[self.first_own..] {
            let Some(name) = &this.name else { continue };
            let mut words: Vec<&str> = name.full.split('.').collect();
            match &this.shape {
                AvroShape::Enum { symbols, .. } => words.extend(symbols.iter().map(String::as_str)),
                AvroShape::Record { fields, .. } => {
                    words.extend(fields.iter().map(|field| field.name.as_str()));
                    flaws.extend(fields.iter().filter_map(|field| {
                        let default = field.default.as_ref()?;
                        (!self.is_default(field.of, default, 0, &mut steps)).then(|| {
                            wrong_default(self.types[field.of].label(), default)
                                .within(format_args!("field {}.{}", name.full, field.name))
                        })
                    }));
                }
                _ => {}
            }
            flaws.extend(words.into_iter().filter(|word| !is_name(word)).map(|word| {
                SchemaError::new(format_args!(
                    "the name {word:?} is invalid: use the letters A to Z, digits and _, and no digit first"
                ))
            }));
        }
        flaws
    }

    fn is_default(&self, of: usize, value: &JsonText, depth: usize, steps: &mut usize) -> bool {
        if depth > 2 * MAX_PAYLOAD_DEPTH || *steps == 0 {
            return false;
        }
        *steps -= 1;
        let mut fits = |of: &usize, value: &JsonText| self.is_default(*of, value, depth + 1, steps);
        match (&self.types[of].shape, value) {
            (AvroShape::Union(branches), _) => branches.iter().any(|of| fits(of, value)),
            (AvroShape::Array(of), JsonText::Array(items)) => items.iter().all(|one| fits(of, one)),
            (AvroShape::Map(of), JsonText::Object(members)) => {
                members.iter().all(|(_, one)| fits(of, one))
            }
            (AvroShape::Record { fields, .. }, JsonText::Object(members)) => {
                let all_fit = fields.iter().all(|field| {
                    let given = value.get(&field.name).or(field.default.as_ref());
                    given.is_some_and(|given| fits(&field.of, given))
                });
                *steps = steps.saturating_sub(fields.len() * members.len() / 64);
                all_fit
            }
            (AvroShape::Int, JsonText::Number(digits)) => digits.parse::<i32>().is_ok(),
            (AvroShape::Long, JsonText::Number(digits)) => digits.parse::<i64>().is_ok(),
            (
                AvroShape::Float | AvroShape::Double,
                JsonText::Number(text) | JsonText::String(text),
            ) => text.parse::<f64>().is_ok(),
            (AvroShape::Null, JsonText::Null)
            | (AvroShape::Boolean, JsonText::Bool(_))
            | (
                AvroShape::String | AvroShape::Bytes | AvroShape::Fixed(_) | AvroShape::Enum { .. },
                JsonText::String(_),
            ) => true,
            _ => false,
        }
    }
}

fn wrong_default(label: &str, default: &JsonText) -> SchemaError {
    let way_out = match default {
        JsonText::Null => {
            "add \"null\" to the type, as in [\"null\", TYPE], or give another default"
        }
        _ => "give a default of the field's type",
    };
    SchemaError::new(format_args!("the default {default} is not a valid {label}: {way_out}"))
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| !first.is_ascii_digit())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
