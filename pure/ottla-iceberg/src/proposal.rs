//! Proposes columns from a sample of JSON values. Only a person's request runs this; the writer never guesses a type.

use std::collections::BTreeMap;

use ottla_schema::calendar::TimeKind;
use serde_json::Value;

use crate::declared::{DECLARED_MAX, DeclaredColumns, member_path};
use crate::fields::{FieldType, ValueField};
use crate::schema::Primitive;

#[derive(Default)]
pub struct ValueSample {
    members: BTreeMap<String, SeenType>,
    /// The values that are JSON objects, and all others but tombstones.
    pub objects: u64,
    pub others: u64,
    /// Whether one of the objects names a schema.
    pub has_schema: bool,
}

pub struct ColumnProposal {
    pub columns: DeclaredColumns,
    /// The paths of the columns of type `long`. JavaScript writes 21.0 as 21, so a later value may have a fraction.
    pub whole_numbers: Vec<String>,
    /// The paths of the fields that were always null or empty, and so get no column.
    pub unknown: Vec<String>,
}

/// The narrowest type for all values of one field.
#[derive(Default)]
enum SeenType {
    #[default]
    Null,
    Scalar(Primitive),
    Object(BTreeMap<String, SeenType>),
    List(Box<SeenType>),
    Mixed,
}

impl ValueSample {
    pub fn add(&mut self, value: &[u8]) {
        let text = match value {
            // The id of a schema, or a byte order mark.
            [0, _, _, _, _, text @ ..] | [0xef, 0xbb, 0xbf, text @ ..] | text => text,
        };
        let Ok(Value::Object(members)) = serde_json::from_slice(text) else {
            self.others += 1;
            return;
        };
        self.objects += 1;
        self.has_schema |= value[0] == 0;
        for (name, value) in members {
            if self.members.len() <= DECLARED_MAX || self.members.contains_key(&name) {
                self.members.entry(name).or_default().add(value, 1);
            }
        }
    }

    /// # Errors
    /// If the values have more fields than can be declared.
    pub fn propose(&self) -> Result<ColumnProposal, String> {
        let mut proposal = ColumnProposal {
            columns: DeclaredColumns::default(),
            whole_numbers: Vec::new(),
            unknown: Vec::new(),
        };
        let text = DeclaredColumns(proposal.fields("", &self.members)).to_string();
        match text.parse() {
            Ok(columns) if self.members.len() <= DECLARED_MAX => {
                Ok(ColumnProposal { columns, ..proposal })
            }
            _ => Err(format!("the values have more than {DECLARED_MAX} fields")),
        }
    }
}

impl SeenType {
    fn add(&mut self, value: Value, depth: usize) {
        use Primitive::{Date, Decimal, Double, Long, Timestamp, Timestamptz};
        *self = match (std::mem::take(self), value) {
            (seen, Value::Null) => seen,
            (_, Value::Object(_) | Value::Array(_)) if depth >= DEPTH_MAX => SeenType::Mixed,
            (SeenType::Null, Value::Object(members)) => {
                SeenType::with_members(BTreeMap::new(), members, depth)
            }
            (SeenType::Object(seen), Value::Object(members)) => {
                SeenType::with_members(seen, members, depth)
            }
            (SeenType::Null, Value::Array(items)) => SeenType::Null.with_items(items, depth),
            (SeenType::List(seen), Value::Array(items)) => seen.with_items(items, depth),
            (seen, value) => match (seen, scalar_type(&value)) {
                (SeenType::Null, Some(new)) => SeenType::Scalar(new),
                (SeenType::Scalar(old), Some(new)) => match (old, new) {
                    _ if old == new => SeenType::Scalar(old),
                    (Long, Double) | (Double, Long) => SeenType::Scalar(Double),
                    (Long, wide @ Decimal { .. }) | (wide @ Decimal { .. }, Long) => {
                        SeenType::Scalar(wide)
                    }
                    (
                        Primitive::String | Date | Timestamp | Timestamptz,
                        Primitive::String | Date | Timestamp | Timestamptz,
                    ) => SeenType::Scalar(Primitive::String),
                    _ => SeenType::Mixed,
                },
                _ => SeenType::Mixed,
            },
        };
    }

    fn with_members(
        mut seen: BTreeMap<String, SeenType>,
        members: serde_json::Map<String, Value>,
        depth: usize,
    ) -> SeenType {
        for (name, value) in members {
            seen.entry(name).or_default().add(value, depth + 1);
        }
        if seen.len() > MEMBERS_MAX { SeenType::Mixed } else { SeenType::Object(seen) }
    }

    fn with_items(mut self, items: Vec<Value>, depth: usize) -> SeenType {
        items.into_iter().for_each(|item| self.add(item, depth + 1));
        SeenType::List(Box::new(self))
    }
}

impl ColumnProposal {
    fn fields(&mut self, outer: &str, members: &BTreeMap<String, SeenType>) -> Vec<ValueField> {
        let field = |(name, seen): (&String, &SeenType)| {
            Some(ValueField::named(name.clone(), self.type_of(member_path(outer, name), seen)?))
        };
        members.iter().filter_map(field).collect()
    }

    fn type_of(&mut self, path: String, seen: &SeenType) -> Option<FieldType> {
        match seen {
            SeenType::Object(members) if !members.is_empty() => {
                let fields = self.fields(&path, members);
                (!fields.is_empty()).then_some(FieldType::Struct(fields))
            }
            SeenType::Null | SeenType::Object(_) => {
                self.unknown.push(path);
                None
            }
            SeenType::Scalar(of) => {
                self.whole_numbers.extend((*of == Primitive::Long).then_some(path));
                Some(FieldType::Primitive(*of))
            }
            SeenType::List(element) => {
                Some(FieldType::List(Box::new(self.type_of(path + "[]", element)?)))
            }
            SeenType::Mixed => Some(FieldType::Json),
        }
    }
}

fn scalar_type(value: &Value) -> Option<Primitive> {
    const TIMES: [(TimeKind, Primitive); 3] = [
        (TimeKind::Date, Primitive::Date),
        (TimeKind::Instant, Primitive::Timestamptz),
        (TimeKind::LocalInstant, Primitive::Timestamp),
    ];
    match value {
        Value::Bool(_) => Some(Primitive::Boolean),
        Value::Number(number) if number.is_i64() => Some(Primitive::Long),
        Value::Number(number) if number.is_u64() => Some(Primitive::Decimal { scale: 0 }),
        Value::Number(_) => Some(Primitive::Double),
        Value::String(text) => {
            let time = TIMES.iter().find(|(kind, _)| kind.nanos(text).is_some());
            Some(time.map_or(Primitive::String, |(_, of)| *of))
        }
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// The names of a nested object with more members are probably data, such as ids.
const MEMBERS_MAX: usize = 50;
const DEPTH_MAX: usize = 8;
