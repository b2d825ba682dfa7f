//! Rewrites a list as the value of an option, which Confluent's registry accepts and the parser does not. `(a).b = ["x", "y"]` becomes
//! `(a).b = "x", (a).b = "y"`.

use super::editions::tokens;

/// The text without such lists. `None` if it has none, or would grow too much. Lines stay as they are.
pub(super) fn expand_lists(text: &str) -> Option<String> {
    let mut rewritten = String::new();
    let mut copied = 0;
    let mut before = "";
    // The place at which the name of the current custom option begins, and the text that precedes a further option there.
    let mut option = None;
    let mut tokens = tokens(text);
    while let Some((at, token)) = tokens.next() {
        match (before, token, option) {
            ("option", "(", _) => option = Some((at, "; option ")),
            ("[" | ",", "(", _) => option = Some((at, ", ")),
            (_, ";" | "," | "]" | "{", _) => option = None,
            ("=", "[", Some((start, separator))) => {
                let name = String::from_iter(self::tokens(&text[start..at]).map(|(_, one)| one));
                rewritten += &text[copied..at];
                copied = at + 1;
                let mut depth = 0_usize;
                while let Some((at, token)) = tokens.next() {
                    match token {
                        "[" | "{" | "<" => depth += 1,
                        "," | "]" if depth == 0 => {
                            rewritten += &text[copied..at];
                            copied = at + 1;
                            if token == "]" {
                                break;
                            } else if tokens.clone().next()?.1 != "]" {
                                rewritten.extend([separator, &name]);
                            }
                        }
                        "]" | "}" | ">" => depth = depth.saturating_sub(1),
                        _ => {}
                    }
                    if rewritten.len() > 2 * text.len() + GROWTH_BYTES_MAX {
                        return None;
                    }
                }
                option = None;
            }
            _ => {}
        }
        before = token;
    }
    (copied > 0).then(|| rewritten + &text[copied..])
}

const GROWTH_BYTES_MAX: usize = 64 << 10;
