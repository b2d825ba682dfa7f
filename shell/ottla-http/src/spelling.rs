//! Finds out whether an unknown name of a field or a parameter may be meant as a known one.

/// These words occur in many names, and say nothing about a name's meaning.
const FILLERS: [&str; 5] = ["id", "name", "count", "only", "ms"];

/// Whether `unknown` has the words of `known` or some of them, or differs from it by a typo.
pub(crate) fn resembles(unknown: &str, known: &str) -> bool {
    let theirs = words(unknown);
    let ours = words(known);
    let their_normalized = theirs.concat();
    let our_normalized = ours.concat();
    let slips_max = match our_normalized.len() {
        0..4 => 0,
        4..8 => 1,
        _ => 2,
    };
    let is_within = |part: &[String], whole: &[String]| {
        let mut telling = part.iter().filter(|word| !FILLERS.contains(&word.as_str())).peekable();
        telling.peek().is_some() && telling.all(|word| whole.contains(word))
    };
    is_within(&theirs, &ours)
        || is_within(&ours, &theirs)
        || is_within_edits(&their_normalized, &our_normalized, slips_max)
}

/// A name in lower case, without its separators and plurals: `dryRun` and `dry_run` are the same.
pub fn normalized(name: &str) -> String {
    words(name).concat()
}

fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut last = ' ';
    for letter in name.chars() {
        if letter.is_uppercase() && last.is_lowercase() {
            spaced.push(' ');
        }
        spaced.push(if letter.is_alphanumeric() { letter.to_ascii_lowercase() } else { ' ' });
        last = letter;
    }
    let singular = |word: &str| match word.strip_suffix('s') {
        Some(stem) if stem.len() > 1 => stem.to_owned(),
        _ => word.to_owned(),
    };
    spaced.split_whitespace().map(singular).collect()
}

/// Whether the edit distance is at most `most`: bytes that are added, left out, replaced, or swapped with a neighbour.
fn is_within_edits(one: &str, other: &str, most: usize) -> bool {
    let by_bytes = |text: &str| String::from_iter(text.bytes().map(char::from));
    one.len().abs_diff(other.len()) <= most
        && strsim::osa_distance(&by_bytes(one), &by_bytes(other)) <= most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_resemble_a_name_and_other_words_do_not() {
        for (unknown, known, expected) in [
            ("Value", "value", true),
            ("vaule", "value", true),
            ("KEY", "key", true),
            ("partition", "partition_id", true),
            ("partition_id", "partition", true),
            ("num_partitions", "partitions_count", true),
            ("validateOnly", "validate_only", true),
            ("valueschemaid", "value_schema_id", true),
            ("principle", "principal", true),
            ("config", "configs", true),
            ("trace_id", "partition_id", false),
            ("id", "schema_id", false),
            ("api_key", "key_schema", false),
            ("comment", "configs", false),
            ("day", "key", false),
            ("", "key", false),
        ] {
            assert_eq!(resembles(unknown, known), expected, "{unknown} and {known}");
        }
    }
}
