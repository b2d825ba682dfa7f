//! Keeps a name that a client has chosen from faking a line of output or sending control sequences to a terminal.

use std::borrow::Cow;

/// Escapes control characters, Unicode's line breaks and its changes of direction. The escapes are those of JSON, so a
/// line of JSON keeps its meaning.
pub fn escape_control(text: &str) -> Cow<'_, str> {
    escaped(text, &[])
}

/// Like [`escape_control`], for a text with its own tabs and line ends.
pub fn escape_control_multiline(text: &str) -> Cow<'_, str> {
    escaped(text, &['\t', '\n'])
}

fn escaped<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let steers = |c: char| {
        let is_layout = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        (c.is_control() || is_layout) && !kept.contains(&c)
    };
    if !text.contains(steers) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !steers(c) => out.push(c),
            '\t' | '\n' | '\r' => out.extend(c.escape_default()),
            _ => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_steers_nothing_and_json_keeps_its_meaning() {
        let name = "Zürich 🚋\u{1b}[31m\n\t\u{9b}\u{202e}";
        assert_eq!(escape_control(name), r"Zürich 🚋\u001b[31m\n\t\u009b\u202e");
        let json = serde_json::json!({ "group": name });
        assert_eq!(
            escape_control_multiline(&format!("{json:#}")).parse::<serde_json::Value>().unwrap(),
            json
        );
    }
}
