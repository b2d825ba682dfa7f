//! Confluent's own options, such as `(confluent.field_meta)`. Their tags tell a serializer which fields to mask or to encrypt.

use std::collections::BTreeMap;
use std::iter::Peekable;

use prost_reflect::prost_types::UninterpretedOption;

use super::editions::tokens;
use super::print::option_value;

/// The fields that one of Confluent's options sets, each with the text of one value. `None` for another option.
pub(super) fn meta_entries(option: &UninterpretedOption) -> Option<Vec<(String, String)>> {
    let (first, path) = option.name.split_first()?;
    let place = first.name_part.trim_start_matches('.').strip_prefix("confluent.")?;
    if !first.is_extension || !PLACES.contains(&place.strip_suffix("_meta")?) {
        return None;
    }
    match (path, &option.string_value) {
        ([], _) => split_entries(option.aggregate_value.as_deref()?),
        // The parser spells the strings inside braces in this way.
        ([field], Some(text)) if !field.is_extension => {
            Some(vec![(field.name_part.clone(), format!("\"{}\"", text.escape_ascii()))])
        }
        ([field], None) if !field.is_extension => {
            Some(vec![(field.name_part.clone(), option_value(option))])
        }
        _ => None,
    }
}

/// Joins all of Confluent's options of one declaration into one, so that `.tags = "A"` and `= { tags: ["A"] }` are equal.
pub(super) fn join_meta(options: &mut Vec<UninterpretedOption>) {
    let mut joined =
        BTreeMap::<String, (UninterpretedOption, BTreeMap<String, Vec<String>>)>::new();
    options.retain(|option| {
        let Some(entries) = meta_entries(option) else { return true };
        let whole = UninterpretedOption { name: option.name[..1].to_vec(), ..Default::default() };
        let name = option.name[0].name_part.trim_start_matches('.').to_owned();
        let (_, fields) = joined.entry(name).or_insert((whole, BTreeMap::new()));
        for (field, value) in entries {
            fields.entry(field).or_default().push(value);
        }
        false
    });
    for (option, mut fields) in joined.into_values() {
        fields.get_mut("params").into_iter().for_each(|params| params.sort());
        let entries = fields.iter().map(|(field, values)| match field.as_str() {
            "tags" | "params" | "rules" => format!("{field} : [ {} ]", values.join(" , ")),
            _ => {
                Vec::from_iter(values.iter().map(|value| format!("{field} : {value}"))).join(" , ")
            }
        });
        let aggregate_value = Some(Vec::from_iter(entries).join(" , "));
        options.push(UninterpretedOption { aggregate_value, ..option });
    }
}

/// Sorts the entries of `params` in the text of an option's message. They are a map, so a descriptor has them in no fixed order, and
/// the same class would otherwise give several schemas.
pub(super) fn with_sorted_params(text: &str) -> String {
    let entries = split_entries(text).unwrap_or_default().into_iter();
    let params =
        Vec::from_iter(entries.filter(|(field, _)| field == "params").map(|(_, value)| value));
    let mut sorted = params.clone();
    sorted.sort();
    let mut result = String::new();
    let mut rest = text;
    for (old, new) in params.iter().zip(&sorted) {
        let Some((before, after)) = rest.split_once(old.as_str()) else { return text.to_owned() };
        result.extend([before, new]);
        rest = after;
    }
    result + rest
}

/// Splits a message in Protobuf's text format into its fields. A list gives one entry for each of its values.
fn split_entries(text: &str) -> Option<Vec<(String, String)>> {
    let mut entries = Vec::new();
    let mut tokens = tokens(text).peekable();
    while let Some((_, field)) = tokens.next() {
        if !field.starts_with(|first: char| first.is_ascii_alphabetic()) {
            return None;
        }
        skip(&mut tokens, ":");
        let is_list = skip(&mut tokens, "[");
        while !(is_list && skip(&mut tokens, "]")) {
            entries.push((field.to_owned(), take_value(text, &mut tokens)?.to_owned()));
            skip(&mut tokens, ",");
            if !is_list {
                break;
            }
        }
        let _either = skip(&mut tokens, ",") || skip(&mut tokens, ";");
    }
    Some(entries)
}

fn skip<'a>(tokens: &mut Peekable<impl Iterator<Item = (usize, &'a str)>>, sign: &str) -> bool {
    tokens.next_if(|(_, token)| *token == sign).is_some()
}

/// A message in brackets, strings that follow each other, or a word or number.
fn take_value<'a>(
    text: &'a str,
    tokens: &mut Peekable<impl Iterator<Item = (usize, &'a str)>>,
) -> Option<&'a str> {
    let (start, first) = tokens.next()?;
    let mut end = start + first.len();
    let mut depth = usize::from(matches!(first, "{" | "<"));
    let continues = |at: usize, token: &str, end: usize| {
        at == end && !matches!(first, "{" | "<") && !matches!(token, "," | ";" | "]")
            || first == "-" && end == start + 1
            || first.starts_with('"') && token.starts_with('"')
    };
    while let Some((at, token)) =
        tokens.next_if(|(at, token)| depth > 0 || continues(*at, token, end))
    {
        match token {
            "{" | "<" => depth += 1,
            "}" | ">" => depth = depth.checked_sub(1)?,
            _ => {}
        }
        end = at + token.len();
    }
    (depth == 0).then(|| &text[start..end])
}

const PLACES: [&str; 5] = ["file", "message", "field", "enum", "enum_value"];
