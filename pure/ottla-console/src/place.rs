//! Makes the links of a document relative, so that the console works below any path of a proxy (ADR 52). Templates
//! and handlers write every link as `/console/…`. `assets/dom.js` does the same for the HTML that scripts fetch.

const ROOT: &str = "/console/";
/// The attributes whose links a browser follows by itself.
const LINKS: [&str; 3] = [" href=", " src=", " action="];

/// The relative path from a page to the console's root. The default leaves all links as they are.
#[derive(Debug, Default)]
pub struct RootPath(Option<String>);

impl RootPath {
    /// Computes the relative path for a request's `path`, which must begin with `/console`.
    pub fn of(path: &str) -> RootPath {
        RootPath(Some(match path.strip_prefix(ROOT).map(|rest| rest.matches('/').count()) {
            None => "console/".to_owned(),
            Some(0) => "./".to_owned(),
            Some(depth) => "../".repeat(depth),
        }))
    }

    /// Rewrites the links in the attributes of a document. Text from users is never mistaken for an attribute: outside a tag its
    /// `<` is escaped, and inside a tag its quotes are.
    pub fn make_relative(&self, html: String) -> String {
        let Some(way) = &self.0 else { return html };
        let mut related = String::with_capacity(html.len());
        let mut copied = 0;
        for (quote, _) in html.match_indices("\"/console/") {
            let before = &html[..quote];
            if LINKS.iter().any(|name| before.ends_with(name)) && is_in_tag(&html, copied..quote) {
                related.extend([&html[copied..=quote], way.as_str()]);
                copied = quote + 1 + ROOT.len();
            }
        }
        related + &html[copied..]
    }
}

/// Whether the end of `range` is inside an HTML tag. The start of the range must be inside a tag, or at the start of the document.
fn is_in_tag(html: &str, range: std::ops::Range<usize>) -> bool {
    let is_first = range.start == 0;
    html[range].bytes().rfind(|one| b"<>".contains(one)).map_or(!is_first, |last| last == b'<')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_from_each_page_to_the_root() {
        for (path, expected) in [
            ("/console", "console/topics"),
            ("/console/", "./topics"),
            ("/console/groups", "./topics"),
            ("/console/groups/", "../topics"),
            ("/console/topics/t/records/0/7", "../../../../topics"),
        ] {
            let html = RootPath::of(path).make_relative(r#"<a href="/console/topics">"#.to_owned());
            assert_eq!(html, format!(r#"<a href="{expected}">"#));
        }
    }

    #[test]
    fn text_and_other_attributes_stay() {
        let html = r#"<p title="/console/" data-action="/console/a"> href="/console/b"</p><i src="@" action="@c"> src="/console/"</i>"#;
        let related = RootPath::of("/console/").make_relative(html.replace('@', "/console/"));
        assert_eq!(related, html.replace('@', "./"));
    }
}
