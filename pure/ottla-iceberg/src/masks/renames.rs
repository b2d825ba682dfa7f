//! Lets a mask follow a field that a new version of its schema has renamed, as the field's column does.

use std::collections::BTreeSet;

use ottla_schema::FieldIdentity;
use ottla_schema::framing::RecordPart;

use super::FieldMasks;
use crate::fields::{FieldType, ValueField, ValueFields};

impl FieldMasks {
    /// Adds a mask for each other name of a masked field, or of a field on the way to it.
    pub(crate) fn follow_renames(&mut self, part: RecordPart, values: &[ValueFields]) {
        // A key's message may have the name of a value's.
        let scope = if part == RecordPart::Key { "key:" } else { "" };
        // The first pass may meet a new name before the old one.
        for value in values.iter().chain(values) {
            match value.is_record {
                true => self.follow_fields(scope, "", &value.fields),
                false => self.follow_type(scope, "", &value.fields[0].of),
            }
        }
    }

    fn follow_type(&mut self, scope: &str, prefix: &str, of: &FieldType) {
        match of {
            FieldType::Struct(fields) => self.follow_fields(scope, prefix, fields),
            FieldType::List(element) => self.follow_type(scope, prefix, element),
            _ => {}
        }
    }

    fn follow_fields(&mut self, scope: &str, prefix: &str, fields: &[ValueField]) {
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
                    let key = key.insert(format!("{scope}{}={number}", field.record_name));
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
            self.follow_type(scope, &format!("{prefix}{name}."), &field.of);
        }
    }
}
