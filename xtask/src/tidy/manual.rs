//! Keeps the guide short, and each entry of the changelog on one screen.

use crate::source;

pub(super) fn check() -> Result<Vec<String>, String> {
    let pages = source::files(&[".md"])?;
    let guide = pages.iter().filter(|page| page.path.starts_with("docs/guide/"));
    let words: usize = guide.map(|page| page.text.split_whitespace().count()).sum();
    let changelog = pages.iter().find(|page| page.path == "CHANGELOG.md");
    let mut faults = check_changelog(&changelog.ok_or("CHANGELOG.md is missing")?.text);
    if words > GUIDE_WORDS_MAX {
        faults.push(format!(
            "docs/guide has {words} words, and may have {GUIDE_WORDS_MAX}: move exact rules to docs/reference"
        ));
    }
    Ok(faults)
}

fn check_changelog(text: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for entry in text.split("\n## ").skip(1) {
        let (release, body) = entry.split_once('\n').unwrap_or((entry, ""));
        if body.lines().find(|line| line.starts_with("### ")) != Some(FIRST_HEADING) {
            faults.push(format!("CHANGELOG.md: {release} must begin with `{FIRST_HEADING}`"));
        }
        if body.lines().count() > ENTRY_LINES_MAX
            || body.split_whitespace().count() > ENTRY_WORDS_MAX
        {
            faults.push(format!(
                "CHANGELOG.md: {release} may have {ENTRY_LINES_MAX} lines and {ENTRY_WORDS_MAX} words: move details to \
                 docs/reference/upgrade-notes.md"
            ));
        }
    }
    faults
}

const GUIDE_WORDS_MAX: usize = 30_000;
const FIRST_HEADING: &str = "### What you must do";
const ENTRY_LINES_MAX: usize = 40;
const ENTRY_WORDS_MAX: usize = 450;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_begins_with_the_users_steps_and_fits_on_a_screen() {
        let long = "- A change.\n".repeat(ENTRY_LINES_MAX);
        let text = format!(
            "# Changelog\n\n## 3\n\n{FIRST_HEADING}\n\nNothing.\n\n## 2\n\n### New\n\n## 1\n\n{FIRST_HEADING}\n{long}"
        );
        let faults = check_changelog(&text);
        assert!(
            faults.len() == 2
                && faults[0].contains("2 must begin")
                && faults[1].contains("1 may have"),
            "{faults:?}"
        );
    }
}
