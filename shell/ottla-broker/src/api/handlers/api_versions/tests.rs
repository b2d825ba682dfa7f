//! Tests the check of a client's software name and version.

use super::is_word;

/// Goal: names and versions of client software match the pattern of KIP-511.
#[test]
fn client_software_matches_the_pattern() {
    for good in ["a", "A9", "apache-kafka-java", "4.4.0", "a-.b"] {
        assert!(is_word(good), "{good}");
    }
    for bad in ["", "-", ".a", "a-", "a b", "ä", "a_b", "a\n"] {
        assert!(!is_word(bad), "{bad:?}");
    }
}
