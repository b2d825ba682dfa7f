//! Model and parser of `schema/ottla.fields`, which declares Ottla's own tagged fields.

pub(super) mod code;
pub(super) mod page;

use std::collections::BTreeMap;

use super::schema::MessageSchema;

/// The lowest tag of Ottla's own fields. Kafka counts its tags from 0 and adds only a few per year, so they will not collide.
const TAG_MIN: u32 = 10_000;
/// Types of members, with their names in Rust.
const PRIMITIVES: [(&str, &str); 10] = [
    ("bool", "bool"),
    ("int8", "i8"),
    ("int16", "i16"),
    ("int32", "i32"),
    ("int64", "i64"),
    ("uint32", "u32"),
    ("uint64", "u64"),
    ("uuid", "Uuid"),
    ("string", "Str"),
    ("text", "String"),
];

/// A field, or a structure that fields use.
#[derive(Debug, Default)]
pub(super) struct PrivateItem {
    name: String,
    /// The title of the section that begins here.
    section: Option<String>,
    about: Vec<String>,
    /// `None` for a structure.
    tag: Option<u32>,
    form: FieldForm,
    /// The type of the content, if that is not the item's own members.
    content: Option<String>,
    may_be_empty: bool,
    is_streamed: bool,
    asked_in: Vec<String>,
    carried_in: Vec<String>,
    members: Vec<PrivateMember>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum FieldForm {
    Flag,
    #[default]
    One,
    List,
    Lines,
    Json,
    Bytes,
}

#[derive(Debug)]
struct PrivateMember {
    name: String,
    type_: String,
    about: String,
}

/// Parses the file, and checks it against Kafka's messages.
pub(super) fn parse(text: &str, messages: &[MessageSchema]) -> Result<Vec<PrivateItem>, String> {
    let mut items: Vec<PrivateItem> = Vec::new();
    let mut next = PrivateItem::default();
    for line in text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with("##")) {
        let wrong = |why: &str| format!("{why}: {line}");
        if let Some(about) = line.strip_prefix("# ") {
            next.about.push(about.to_owned());
        } else if let Some(title) = line.strip_prefix("section ") {
            next.section = Some(title.to_owned());
        } else if line.starts_with(' ') {
            let item = items.last_mut().ok_or_else(|| wrong("no field has begun"))?;
            body(item, line).map_err(wrong)?;
        } else {
            head(&mut next, line).map_err(wrong)?;
            items.push(std::mem::take(&mut next));
        }
    }
    for item in &items {
        check_content(item, &items).map_err(|why| format!("{}: {why}", item.name))?;
    }
    check_places(&items, messages)?;
    Ok(items)
}

fn head(item: &mut PrivateItem, line: &str) -> Result<(), &'static str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    if let ["struct", name] = words[..] {
        item.name = name.to_owned();
        return Ok(());
    }
    let ["field", name, "tag", tag, form, ref rest @ ..] = words[..] else {
        return Err("expected `field NAME tag NUMBER FORM` or `struct NAME`");
    };
    item.name = name.to_owned();
    let tag = tag.parse().ok().filter(|tag| *tag >= TAG_MIN);
    item.tag = Some(tag.ok_or("a tag is a number from 10000 up")?);
    item.form = match form {
        "flag" => FieldForm::Flag,
        "one" => FieldForm::One,
        "list" => FieldForm::List,
        "lines" => FieldForm::Lines,
        "json" => FieldForm::Json,
        "bytes" => FieldForm::Bytes,
        _ => return Err("the form is flag, one, list, lines, json or bytes"),
    };
    for word in rest {
        match *word {
            "or-empty" => item.may_be_empty = true,
            "streamed" => item.is_streamed = true,
            _ if item.content.is_some() => return Err("a field has one type"),
            type_ => item.content = Some(type_.to_owned()),
        }
    }
    Ok(())
}

fn body(item: &mut PrivateItem, line: &str) -> Result<(), &'static str> {
    let (code, about) = line.split_once('#').unwrap_or((line, ""));
    let words: Vec<String> = code.split_whitespace().map(str::to_owned).collect();
    match &words[..] {
        [word, places @ ..] if word == "asked" => item.asked_in.extend_from_slice(places),
        [word, places @ ..] if word == "in" => item.carried_in.extend_from_slice(places),
        [name, type_] => item.members.push(PrivateMember {
            name: name.clone(),
            type_: type_.clone(),
            about: about.trim().to_owned(),
        }),
        _ => return Err("a member has a name and a type"),
    }
    Ok(())
}

fn check_content(item: &PrivateItem, items: &[PrivateItem]) -> Result<(), String> {
    let has_members = !item.members.is_empty();
    let is_binary = matches!(item.form, FieldForm::One | FieldForm::List);
    let fits_form = match item.form {
        FieldForm::Flag | FieldForm::Json | FieldForm::Bytes => {
            !has_members && item.content.is_none()
        }
        FieldForm::One | FieldForm::List => has_members != item.content.is_some(),
        FieldForm::Lines => has_members && item.members.iter().all(|one| one.type_ == "text"),
    };
    if !fits_form || item.is_streamed && !is_binary {
        return Err("the content does not fit the form".into());
    }
    if item.about.is_empty() || item.tag.is_some() == item.carried_in.is_empty() {
        return Err("it needs a description, and a field needs a line `in MESSAGE`".into());
    }
    let types = item.members.iter().map(|member| &member.type_).chain(&item.content);
    for (at, type_) in types.enumerate() {
        let element = element(type_);
        let is_declared = |other: &PrivateItem| other.name == element && !other.members.is_empty();
        if !PRIMITIVES.iter().any(|(name, _)| *name == element) && !items.iter().any(is_declared) {
            return Err(format!("unknown type {element}"));
        }
        // A list without a count extends to the end of the field, so nothing may follow it.
        let ends_field =
            item.tag.is_some() && item.form == FieldForm::One && at + 1 == item.members.len();
        if type_.contains("[]") && !ends_field {
            return Err(format!("{type_} must be the last member of a field of the form `one`"));
        }
    }
    Ok(())
}

/// Checks that no two fields in one structure have the same tag. Only the tag tells a reader which layout follows, so a node would
/// otherwise take one field's bytes for the other's.
fn check_places(items: &[PrivateItem], messages: &[MessageSchema]) -> Result<(), String> {
    let mut taken = BTreeMap::new();
    for item in items {
        for place in item.asked_in.iter().chain(&item.carried_in) {
            let (message, structure) = place.split_once('.').unwrap_or((place, place));
            let message = messages.iter().find(|one| one.name == message && one.flexible.is_some());
            let found = message.and_then(|one| one.structs.iter().find(|s| s.name == structure));
            let found = found.ok_or(format!("{}: no {place} with tagged fields", item.name))?;
            let of_kafka = found.fields.iter().find(|field| field.tag == item.tag);
            let other = taken.insert((place, item.tag), &item.name);
            if let Some(other) = other.or(of_kafka.map(|field| &field.name)) {
                return Err(format!("{}: {other} has the same tag in {place}", item.name));
            }
        }
    }
    Ok(())
}

/// A type without its brackets.
fn element(type_: &str) -> &str {
    type_.rsplit(']').next().unwrap_or(type_)
}

#[cfg(test)]
mod tests {
    use super::super::schema;

    fn fault(text: &str) -> String {
        let messages = [
            "request New versions 0 flexible 0+\n  Own int8 0+ tag 10001 0+",
            "request Old versions 0 flexible none",
        ];
        let messages = messages.map(|text| schema::parse(text).expect("a schema"));
        super::parse(&format!("# About.\n{text}"), &messages).err().unwrap_or_default()
    }

    #[test]
    fn a_declaration_that_would_be_misread_is_rejected() {
        assert_eq!(fault("field A tag 10000 one\n  in New\n  B [2]int8\n  C []text"), "");
        for (text, why) in [
            ("field A tag 7 flag\n  in New", "from 10000 up"),
            ("field A tag 10000 many\n  in New", "the form is"),
            ("field A tag 10000 flag", "`in MESSAGE`"),
            ("field A tag 10000 flag\n  in Old", "no Old with tagged fields"),
            ("field A tag 10000 flag\n  in New.Inner", "no New.Inner"),
            ("field A tag 10001 flag\n  in New", "Own has the same tag"),
            ("field A tag 10000 flag\n  in New\n# B.\nfield B tag 10000 flag\n  in New", "A has"),
            ("field A tag 10000 list\n  in New", "does not fit"),
            ("field A tag 10000 lines\n  in New\n  B int8", "does not fit"),
            ("field A tag 10000 one Missing\n  in New", "unknown type Missing"),
            ("field A tag 10000 one\n  in New\n  B []int8\n  C int8", "the last member"),
            ("field A tag 10000 list\n  in New\n  B []int8", "the last member"),
        ] {
            assert!(fault(text).contains(why), "{text}: {}", fault(text));
        }
    }
}
