//! The rules of the specification for fields, symbols and unions. Its rules for names and defaults are in `flaws`.

use std::collections::BTreeSet;

use super::model::{AvroSchema, AvroShape};
use crate::error::SchemaError;

/// The maximum nesting depth of the printed JSON text, which must be parsed again later. A type is printed at its first use, so
/// that text can nest deeper than its source.
const LEVELS_MAX: usize = 127;

impl AvroSchema {
    /// Checks the types of the last document. Those of its references have been checked before.
    pub(super) fn check_structure(&self) -> Result<(), SchemaError> {
        self.check_type(self.root, 0, &mut BTreeSet::new())
    }

    /// `outer` is the number of levels around the type in the printed text.
    fn check_type(
        &self,
        at: usize,
        outer: usize,
        seen: &mut BTreeSet<usize>,
    ) -> Result<(), SchemaError> {
        let this = &self.types[at];
        if this.name.is_some() && !seen.insert(at) {
            return Ok(());
        }
        let within = |error: SchemaError| error.within(format_args!("type {}", this.label()));
        let (levels, inner): (usize, Vec<usize>) = match &this.shape {
            _ if at < self.first_own => (1, Vec::new()),
            AvroShape::Fixed(_) => (1, Vec::new()),
            AvroShape::Array(of) | AvroShape::Map(of) => (1, vec![*of]),
            AvroShape::Union(branches) => {
                self.check_branches(branches)?;
                (1, branches.clone())
            }
            AvroShape::Enum { symbols, positions, default } => {
                check_words("symbol", symbols.iter()).map_err(within)?;
                if let Some(default) = default.as_ref().filter(|one| !positions.contains_key(*one))
                {
                    let problem = format_args!("the default {default:?} is none of its symbols");
                    return Err(within(SchemaError::new(problem)));
                }
                (2, Vec::new())
            }
            AvroShape::Record { fields, .. } => {
                check_words("field", fields.iter().map(|field| &field.name)).map_err(within)?;
                (2 + fields.len().min(1), fields.iter().map(|field| field.of).collect())
            }
            _ => (0, Vec::new()),
        };
        if outer + levels > LEVELS_MAX {
            return Err(SchemaError::new(format_args!(
                "with each type defined at its first use, the schema nests deeper than {LEVELS_MAX} levels"
            )));
        }
        inner.into_iter().try_for_each(|of| self.check_type(of, outer + levels, seen))
    }

    /// Checks that a union's branches can be told apart: by their names, or by the keyword of an unnamed type.
    fn check_branches(&self, branches: &[usize]) -> Result<(), SchemaError> {
        let mut labels = BTreeSet::new();
        for branch in branches.iter().map(|of| &self.types[*of]) {
            if matches!(branch.shape, AvroShape::Union(_)) {
                return Err(SchemaError::new("a union has a union as a branch: merge them"));
            }
            if !labels.insert((branch.name.is_some(), branch.label())) {
                let label = branch.label();
                return Err(SchemaError::new(format_args!(
                    "a union has a duplicate branch {label}"
                )));
            }
        }
        Ok(())
    }
}

fn check_words<'a>(kind: &str, words: impl Iterator<Item = &'a String>) -> Result<(), SchemaError> {
    let mut known = BTreeSet::new();
    for word in words {
        if word.is_empty() {
            return Err(SchemaError::new(format_args!("a {kind} has an empty name")));
        }
        if !known.insert(word) {
            return Err(SchemaError::new(format_args!("it has a duplicate {kind} {word:?}")));
        }
    }
    Ok(())
}
