//! Parses JSON request bodies so that no field is silently dropped. An unknown field is rejected if the result may depend on it.
//! Any other unknown field is ignored, and the caller gets a warning.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::value::RawValue;

use crate::spelling;

/// The maximum number of distinct unknown fields in a body, and the maximum number of characters of a name that are compared.
const UNKNOWN_MAX: usize = 100;
const NAME_CHARS_MAX: usize = 64;
/// The maximum number of fields that a warning names.
const NAMED_MAX: usize = 10;
pub const IGNORED: &str = "these fields are unknown and were ignored";

/// An object of a body, with its unknown fields checked.
pub struct Posted<T>(pub T);

/// The rules for the unknown fields of a struct. An unknown field that looks like a misspelling of an absent field is always
/// rejected.
pub trait BodyObject {
    /// Fields whose absence changes the meaning of the object, for example into a delete. If one is absent, the object may have no
    /// unknown field.
    const DECISIVE: &'static [&'static str] = &[];

    /// Advice for an unknown field that asks for something which the route does not do.
    fn refusal(_name: &str) -> Option<&'static str> {
        None
    }
}

/// Reads a body. Also returns a warning if it has fields that are ignored.
pub fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> serde_json::Result<(T, Option<String>)> {
    let parsed = serde_json::from_slice(json);
    let unknown = UNKNOWN.take();
    let names: BTreeSet<String> = unknown.into_keys().map(|(_, name)| name).collect();
    let named: Vec<&str> = names.iter().take(NAMED_MAX).map(String::as_str).collect();
    let warning = || format!("{IGNORED}: {}", named.join(", "));
    Ok((parsed?, (!names.is_empty()).then(warning)))
}

type FieldNames = &'static [&'static str];

thread_local! {
    /// The unknown fields that [`parse`] has met, each with a bit for every known field that it resembles. This is thread-local
    /// because derived `Deserialize` impls have no argument that could carry it.
    static UNKNOWN: RefCell<BTreeMap<(FieldNames, String), u32>> = RefCell::default();
}

impl<'de, T: Deserialize<'de> + BodyObject> Deserialize<'de> for Posted<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let rules = FieldRules { known: &[], decisive: T::DECISIVE, refusal: T::refusal };
        T::deserialize(WithFieldRules(input, rules)).map(Posted)
    }
}

impl<T> std::ops::Deref for Posted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

#[derive(Clone, Copy)]
struct FieldRules {
    known: FieldNames,
    decisive: FieldNames,
    refusal: fn(&str) -> Option<&'static str>,
}

/// Sits between a derived `Deserialize` impl and the JSON parser. It acts first as the deserializer, and then as the visitor.
struct WithFieldRules<T>(T, FieldRules);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for WithFieldRules<D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        known: FieldNames,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_map(WithFieldRules(visitor, FieldRules { known, ..self.1 }))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for WithFieldRules<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an object with the fields {}", self.1.known.join(", "))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(KnownFields { map, rules: self.1, present: 0, unknown: BTreeMap::new() })
    }
}

/// Passes the known fields of an object to a derived `Deserialize` impl, and checks the unknown ones at the end of the object.
struct KnownFields<A> {
    map: A,
    rules: FieldRules,
    /// A bit for each known field that the object has.
    present: u32,
    unknown: BTreeMap<String, u32>,
}

#[derive(Deserialize)]
struct PostedName<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for KnownFields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(PostedName(name)) = self.map.next_key()? {
            if let Some(at) = self.rules.known.iter().position(|known| *known == name) {
                self.present |= 1 << at;
                return seed.deserialize(StrDeserializer::new(&name)).map(Some);
            }
            let value: &RawValue = self.map.next_value()?;
            self.note(&name, value.get()).map_err(A::Error::custom)?;
        }
        self.validate().map(|()| None).map_err(A::Error::custom)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

impl<A> KnownFields<A> {
    fn note(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (name, known): (String, _) =
            (name.chars().take(NAME_CHARS_MAX).collect(), self.rules.known);
        let is_trial = || matches!(spelling::normalized(&name).as_str(), "dryrun" | "validateonly");
        let advice = (self.rules.refusal)(&name).or_else(|| {
            (value.trim_matches('"') == "true" && is_trial()).then_some("the change would be made")
        });
        match (advice, value) {
            (_, "null") | (Some(_), "[]" | "{}") => return Ok(()),
            (Some(advice), _) => return Err(format!("the field {name:?} is unknown: {advice}")),
            (None, _) => {}
        }
        let resembled = UNKNOWN.with_borrow_mut(|all| {
            let bit = |(at, own): (usize, &&str)| u32::from(spelling::resembles(&name, own)) << at;
            let bits = || known.iter().enumerate().map(bit).sum();
            let bits = *all.entry((known, name.clone())).or_insert_with(bits);
            (all.len() <= UNKNOWN_MAX).then_some(bits)
        });
        let too_many = || format!("{name:?} is one of more than {UNKNOWN_MAX} unknown fields");
        let resembled = resembled.ok_or_else(too_many)?;
        self.unknown.insert(name, resembled);
        Ok(())
    }

    fn validate(&self) -> Result<(), String> {
        let FieldRules { known, decisive, .. } = self.rules;
        let Some(first) = self.unknown.keys().next() else { return Ok(()) };
        // Kafka's clients have many such tuning settings with similar names, so a resemblance does not suggest a typo.
        let is_tuning = |name: &str| name.ends_with(".ms") || name.ends_with(".bytes");
        for (name, resembled) in self.unknown.iter().filter(|(name, _)| !is_tuning(name)) {
            if let Some(meant) = known.get((resembled & !self.present).trailing_zeros() as usize) {
                return Err(format!(
                    "the field {name:?} is unknown: write {meant:?}, or leave it out"
                ));
            }
        }
        let has = |(at, own): (usize, &&str)| self.present & 1 << at != 0 && decisive.contains(own);
        match decisive.first() {
            Some(missing) if !known.iter().enumerate().any(has) => Err(format!(
                "the field {first:?} is unknown, and {missing:?} is missing: the fields here are {}",
                known.join(", ")
            )),
            _ => Ok(()),
        }
    }
}

/// A number, a boolean or a string, with or without quotes. Confluent's proxy takes both.
#[derive(Debug, Clone, Copy)]
pub struct Unquoted<T>(pub T);

impl<'de, T: FromStr<Err: fmt::Display>> Deserialize<'de> for Unquoted<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let json = <&RawValue>::deserialize(input)?.get();
        let text: Cow<'_, str> = match json.as_bytes().first() {
            Some(b'"') => serde_json::from_str::<String>(json).map_err(D::Error::custom)?.into(),
            Some(b'{' | b'[' | b'n') => {
                return Err(D::Error::custom("expected a string, a number, true or false"));
            }
            _ => json.into(),
        };
        text.parse().map(Unquoted).map_err(|error| D::Error::custom(format!("{json:.64}: {error}")))
    }
}

/// The value of a field that may be left out.
pub fn given<T>(field: Option<Unquoted<T>>) -> Option<T> {
    field.map(|Unquoted(value)| value)
}

/// A list of at most `MAX` objects. An empty object has two bytes in the body, and far more in memory. `null` is empty.
pub struct PostedList<T, const MAX: usize = { usize::MAX }>(pub Vec<T>);

impl<T, const MAX: usize> Default for PostedList<T, MAX> {
    fn default() -> Self {
        PostedList(Vec::new())
    }
}

impl<'de, T: Deserialize<'de> + BodyObject, const MAX: usize> Deserialize<'de>
    for PostedList<T, MAX>
{
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(ListOfPosted::<T, MAX>(PhantomData)).map(PostedList)
    }
}

struct ListOfPosted<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de> + BodyObject, const MAX: usize> Visitor<'de>
    for ListOfPosted<T, MAX>
{
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects")
    }

    fn visit_unit<E>(self) -> Result<Vec<T>, E> {
        Ok(Vec::new())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<T>, A::Error> {
        let mut objects = Vec::new();
        while let Some(Posted(object)) = list.next_element()? {
            if objects.len() == MAX {
                return Err(A::Error::custom(format!("this list takes at most {MAX} entries")));
            }
            objects.push(object);
        }
        Ok(objects)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    struct SampleEntry {
        value: Option<Unquoted<i32>>,
        partition: Option<Unquoted<i32>>,
    }

    impl BodyObject for SampleEntry {
        const DECISIVE: &'static [&'static str] = &["value"];

        fn refusal(name: &str) -> Option<&'static str> {
            (name == "headers").then_some("no headers")
        }
    }

    /// Returns the entries and the warning, or the error without its line and column.
    fn outcome(json: &str) -> String {
        match parse::<PostedList<SampleEntry, 2>>(json.as_bytes()) {
            Ok((PostedList(entries), warning)) => {
                let pairs = entries.iter().map(|one| (given(one.value), given(one.partition)));
                format!("{:?}{}", pairs.collect::<Vec<_>>(), warning.unwrap_or_default())
            }
            Err(error) => error.to_string().split(" at line").next().unwrap().to_owned(),
        }
    }

    #[test]
    fn an_unknown_field_is_refused_only_if_the_result_may_depend_on_it() {
        for (json, expected) in [
            (r#"[{"value":"1","p\u0061rtition":2},{}]"#, "[(Some(1), Some(2)), (None, None)]"),
            ("null", "[]"),
            (r#"[{"note":1,"value":1}]"#, &format!("[(Some(1), None)]{IGNORED}: note")),
            (r#"[{"note":1,"value":null}]"#, &format!("[(None, None)]{IGNORED}: note")),
            (r#"[{"note":null,"headers":[]}]"#, "[(None, None)]"),
            (
                r#"[{"Value":{}}]"#,
                r#"the field "Value" is unknown: write "value", or leave it out"#,
            ),
            (
                r#"[{"value":1,"partition_id":1}]"#,
                r#"the field "partition_id" is unknown: write "partition", or leave it out"#,
            ),
            (
                r#"[{"value":1,"total":1},{"total":1}]"#,
                r#"the field "total" is unknown, and "value" is missing: the fields here are value, partition"#,
            ),
            (r#"[{"value":1,"headers":[1]}]"#, r#"the field "headers" is unknown: no headers"#),
            (
                r#"[{"value":1,"dryRun":true}]"#,
                r#"the field "dryRun" is unknown: the change would be made"#,
            ),
            (r#"[{"value":1.5}]"#, "1.5: invalid digit found in string"),
            (
                "[[1,2]]",
                "invalid type: sequence, expected an object with the fields value, partition",
            ),
            ("[{},{},{}]", "this list takes at most 2 entries"),
            // A rejected body must not leave unknown fields behind for the next body.
            ("[]", "[]"),
        ] {
            assert_eq!(outcome(json), expected, "{json}");
        }
    }
}
