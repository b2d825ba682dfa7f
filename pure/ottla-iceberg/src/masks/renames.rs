//! Lets a mask follow a field that a new version of its schema has renamed, as the field's column does.

use std::collections::BTreeSet;

use ottla_schema::FieldIdentity;

use super::FieldMasks;
use crate::fields::{FieldType, ValueField, ValueFields};

impl FieldMasks {
    /// Adds a mask for each other name of a masked field, or of a field on the way to it.
    pub(crate) fn follow_renames(&mut self, values: &[ValueFields]) {
        // The first pass may meet a new name before the old one.
        for value in values.iter().chain(values) {
            match value.is_record {
                true => self.follow_fields("", &value.fields),
                false => self.follow_type("", &value.fields[0].of),
            }
        }
    }

    fn follow_type(&mut self, prefix: &str, of: &FieldType) {
        match of {
            FieldType::Struct(fields) => self.follow_fields(prefix, fields),
            FieldType::List(element) => self.follow_type(prefix, element),
            _ => {}
        }
    }

    fn follow_fields(&mut self, prefix: &str, fields: &[ValueField]) {
        for field in fields {
            let name = field.name.to_ascii_lowercase();
            let mut names = BTreeSet::from([name.clone()]);
            let mut key = None;
            match &field.identity {
                FieldIdentity::Name => {}
                FieldIdentity::Aliases(all) => {
                    names.extend(all.iter().map(|one| one.to_ascii_lowercase()))
                }
                FieldIdentity::Number(number) => {
                    let key = key.insert(format!("{}={number}", field.record_name));
                    names.extend(self.names.get(key).into_iter().flatten().cloned());
                }
            }
            let rests = Vec::from_iter(self.fields.iter().filter_map(|(path, kind)| {
                let path = path.strip_prefix(prefix)?;
                let (first, rest) = path.split_at(path.find('.').unwrap_or(path.len()));
                names.contains(first).then(|| (rest.to_owned(), *kind))
            }));
            if rests.is_empty() {
                continue;
            }
            for (rest, kind) in &rests {
                names.iter().for_each(|name| self.add(&format!("{prefix}{name}{rest}"), *kind));
            }
            self.names.extend(key.map(|key| (key, names)));
            self.follow_type(&format!("{prefix}{name}."), &field.of);
        }
    }
}
