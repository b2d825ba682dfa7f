//! Format strings for records, with the tokens of kcat and rpk: `%t/%p@%o %k=%s\n`.
//!
//! `%t` topic, `%p` partition, `%o` offset, `%e` leader epoch, `%k` key, `%v` or `%s` value, `%K` and
//! `%V` or `%S` their lengths (-1 for null), `%T` or `%d` timestamp in ms, `%h` headers as `a=b,c=d`,
//! `%h{...}` each header with `%k` and `%v`, `%H` their number, `%i` number of the record, `%%`;
//! `%R` the length of the value in four bytes; `\n \r \t \\ \xHH`.

use ottla_client::ConsumedRecord;

/// A parsed format string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    parts: Vec<TemplatePart>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TemplatePart {
    Text(Vec<u8>),
    Token(char),
    /// Parts that are repeated for each header.
    Headers(Vec<TemplatePart>),
}

const TOKENS: &str = "tpoekvsKVSTdhHiR";

impl Template {
    /// Parses a format string.
    pub fn parse(text: &str) -> Result<Template, String> {
        let mut characters = text.chars().peekable();
        let parts = parse_parts(&mut characters, TOKENS)?;
        match characters.next() {
            None => Ok(Template { parts }),
            Some(other) => Err(format!("unexpected {other}")),
        }
    }

    /// Appends a record. `number` is its position in the output, counted from 1.
    pub fn write(&self, record: &ConsumedRecord, number: u64, into: &mut Vec<u8>) {
        let texts = [&record.key, &record.value].map(|bytes| bytes.as_deref().unwrap_or_default());
        self.write_with(record, texts, number, into);
    }

    /// Like [`Template::write`], with other texts for the key and the value. Their lengths stay those of the record.
    pub(crate) fn write_with(
        &self,
        record: &ConsumedRecord,
        [key, value]: [&[u8]; 2],
        number: u64,
        into: &mut Vec<u8>,
    ) {
        for part in &self.parts {
            match part {
                TemplatePart::Token('k') => into.extend_from_slice(key),
                TemplatePart::Token('v' | 's') => into.extend_from_slice(value),
                TemplatePart::Text(text) => into.extend_from_slice(text),
                TemplatePart::Token(token) => write_token(*token, record, number, into),
                TemplatePart::Headers(parts) => {
                    for (key, value) in &record.headers {
                        write_header(parts, key.as_bytes(), value.as_deref(), into);
                    }
                }
            }
        }
    }
}

/// The bytes of a text that has escapes, but no tokens.
pub(crate) fn unescaped(text: &str) -> Result<Vec<u8>, String> {
    match Template::parse(&text.replace('%', "%%"))?.parts.pop() {
        Some(TemplatePart::Text(bytes)) => Ok(bytes),
        _ => Ok(Vec::new()),
    }
}

type Characters<'a> = std::iter::Peekable<std::str::Chars<'a>>;

/// Parses up to the end or, inside braces, up to and including the closing brace. Braces allow fewer tokens.
fn parse_parts(characters: &mut Characters<'_>, tokens: &str) -> Result<Vec<TemplatePart>, String> {
    let mut parts: Vec<TemplatePart> = Vec::new();
    let mut text = Vec::new();
    let inside_braces = tokens != TOKENS;
    while let Some(character) = characters.next() {
        match character {
            '}' if inside_braces => {
                flush(&mut text, &mut parts);
                return Ok(parts);
            }
            '\\' => text.extend_from_slice(&escape(characters)?),
            '%' => {
                let token = characters
                    .next()
                    .ok_or("a single % at the end: write %% for a percent sign")?;
                if token == '%' {
                    text.push(b'%');
                    continue;
                }
                if !tokens.contains(token) {
                    return Err(format!("unknown token %{token}; known tokens: {tokens}"));
                }
                flush(&mut text, &mut parts);
                if token == 'h' && characters.peek() == Some(&'{') {
                    characters.next();
                    parts.push(TemplatePart::Headers(parse_parts(characters, "kv")?));
                } else {
                    parts.push(TemplatePart::Token(token));
                }
            }
            other => {
                let mut bytes = [0; 4];
                text.extend_from_slice(other.encode_utf8(&mut bytes).as_bytes());
            }
        }
    }
    if inside_braces {
        return Err("%h{ without a closing }".to_owned());
    }
    flush(&mut text, &mut parts);
    Ok(parts)
}

fn flush(text: &mut Vec<u8>, parts: &mut Vec<TemplatePart>) {
    if !text.is_empty() {
        parts.push(TemplatePart::Text(std::mem::take(text)));
    }
}

fn escape(characters: &mut Characters<'_>) -> Result<Vec<u8>, String> {
    match characters.next() {
        Some('n') => Ok(vec![b'\n']),
        Some('r') => Ok(vec![b'\r']),
        Some('t') => Ok(vec![b'\t']),
        Some('0') => Ok(vec![0]),
        Some('\\') => Ok(vec![b'\\']),
        Some('x') => {
            let digits: String = characters.by_ref().take(2).collect();
            let byte = u8::from_str_radix(&digits, 16);
            byte.map(|byte| vec![byte]).map_err(|_| format!("\\x{digits} is not a byte"))
        }
        other => Err(format!("unknown escape \\{}", other.unwrap_or(' '))),
    }
}

fn write_token(token: char, record: &ConsumedRecord, number: u64, into: &mut Vec<u8>) {
    let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(-1, |b| b.len() as i64);
    let mut put = |text: String| into.extend_from_slice(text.as_bytes());
    match token {
        't' => put(record.topic.to_string()),
        'p' => put(record.partition.to_string()),
        'o' => put(record.offset.to_string()),
        'e' => put(record.leader_epoch.to_string()),
        'T' | 'd' => put(record.timestamp.to_string()),
        'K' => put(length(&record.key).to_string()),
        'V' | 'S' => put(length(&record.value).to_string()),
        'H' => put(record.headers.len().to_string()),
        'i' => put(number.to_string()),
        'R' => into.extend((length(&record.value) as i32).to_be_bytes()),
        _ => write_headers(record, into),
    }
}

/// Writes headers as kcat does: `a=b,c=d`, with NULL for a null value.
fn write_headers(record: &ConsumedRecord, into: &mut Vec<u8>) {
    for (index, (key, value)) in record.headers.iter().enumerate() {
        if index > 0 {
            into.push(b',');
        }
        into.extend_from_slice(key.as_bytes());
        into.push(b'=');
        into.extend_from_slice(value.as_deref().unwrap_or(b"NULL"));
    }
}

fn write_header(parts: &[TemplatePart], key: &[u8], value: Option<&[u8]>, into: &mut Vec<u8>) {
    for part in parts {
        match part {
            TemplatePart::Text(text) => into.extend_from_slice(text),
            TemplatePart::Token('k') => into.extend_from_slice(key),
            _ => into.extend_from_slice(value.unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests;
