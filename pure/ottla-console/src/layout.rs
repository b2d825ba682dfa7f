//! The frame around every page: its head, the navigation, and the name of the user.

use askama::Template;
use serde::Serialize;

use crate::assets;

/// One page of the console. Its template renders only the content of `<main>`.
pub trait ConsolePage: Template + Serialize {
    const SECTION: ConsoleSection;
    /// The names of a script and of a stylesheet among the assets, if the page has its own.
    const SCRIPT: Option<&'static str> = None;
    const STYLE: Option<&'static str> = None;

    fn title(&self) -> String;
}

/// An entry of the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsoleSection {
    Overview,
    Topics,
    Groups,
    Flow,
    Schemas,
    Cluster,
    Waits,
    Access,
}

/// Section, label, the end of its path, and the SVG path of its icon.
#[rustfmt::skip]
const NAVIGATION: [(ConsoleSection, &str, &str, &str); 8] = [
    (ConsoleSection::Overview, "Overview", "", "M2 10.5h3.5L8 4l4 12 2.5-5.5H18"),
    (ConsoleSection::Topics, "Topics", "topics", "M3 5h14M3 10h10M3 15h12.5"),
    (ConsoleSection::Groups, "Groups", "groups", "M7.5 4a2.5 2.5 0 1 0 .01 0M2.5 16c0-5.5 10-5.5 10 0M13 4.3c2.7.6 2.7 3.8 0 4.4M15 12.2c1.6.6 2.5 2 2.5 3.8"),
    (ConsoleSection::Flow, "Flow", "flow", "M2.5 10H6c4 0 3-5 7-5h4M6 10c4 0 3 5 7 5h4M15 3l2 2-2 2M15 13l2 2-2 2"),
    (ConsoleSection::Schemas, "Schemas", "schemas", "M7.5 3.5C3 3.5 7 10 3 10c4 0 0 6.5 4.5 6.5M12.5 3.5C17 3.5 13 10 17 10c-4 0 0 6.5-4.5 6.5"),
    (ConsoleSection::Cluster, "Cluster", "cluster", "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.01M6 14h.01"),
    (ConsoleSection::Waits, "Waits", "waits", "M10 3a7 7 0 1 0 .01 0M10 6.5V10l2.5 2"),
    (ConsoleSection::Access, "Access", "access", "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3M10 12v2"),
];

/// The facts about the node and the logged-in user that every page shows.
#[derive(Debug, Default)]
pub struct PageContext {
    pub node_id: Option<i32>,
    /// The version and the commit of the node.
    pub version: String,
    /// The name of the logged-in user, or `None` if there is no login.
    pub user: Option<String>,
    pub groups: Vec<String>,
    /// The user has come through the identity provider, and so can log out.
    pub has_session: bool,
    /// A problem with the login.
    pub warning: Option<&'static str>,
    pub is_read_only: bool,
}

/// The page after a logout or a failed sign-on.
#[derive(Template)]
#[template(path = "login.html")]
pub struct LoginPage<'a> {
    pub title: &'a str,
    pub message: &'a str,
    pub has_passwords: bool,
}

#[derive(Template)]
#[template(path = "layout.html")]
struct ConsoleLayout<'a> {
    visit: &'a PageContext,
    section: Option<ConsoleSection>,
    title: &'a str,
    script: Option<&'a str>,
    style: Option<&'a str>,
    content: String,
}

#[derive(Template)]
#[template(path = "failure.html")]
struct FailurePage<'a> {
    title: &'a str,
    message: &'a str,
}

#[derive(Template)]
#[template(path = "closed.html")]
struct ClosedPage<'a> {
    title: &'a str,
}

impl PageContext {
    /// The whole document of a page.
    pub fn document<P: ConsolePage>(&self, page: &P) -> askama::Result<String> {
        let section = Some(P::SECTION);
        let title = &page.title();
        let content = page.render()?;
        ConsoleLayout { visit: self, section, title, script: P::SCRIPT, style: P::STYLE, content }
            .render()
    }

    /// The document for a request that has failed with this HTTP status.
    pub fn failure(&self, status: u16, message: &str) -> String {
        let title = match status {
            401 => "Please log in",
            403 => "Not allowed",
            404 => "Not found",
            400..500 => "This request does not work",
            _ => "The cluster cannot answer",
        };
        self.without_section(title, FailurePage { title, message }.to_string())
    }

    /// The document for a visitor who cannot log in, because the node has no users.
    pub fn closed(&self) -> String {
        let title = "The console is closed";
        self.without_section(title, ClosedPage { title }.to_string())
    }

    pub fn login(&self, page: &LoginPage<'_>) -> String {
        self.without_section(page.title, page.to_string())
    }

    fn without_section(&self, title: &str, content: String) -> String {
        ConsoleLayout { visit: self, section: None, title, script: None, style: None, content }
            .to_string()
    }
}

impl ConsoleLayout<'_> {
    fn asset(&self, name: &str) -> String {
        assets::path(name)
    }

    /// Returns the entries of the navigation, each with a flag that says whether it is the current section.
    fn entries(&self) -> impl Iterator<Item = (bool, &'static str, &'static str, &'static str)> {
        NAVIGATION
            .into_iter()
            .map(|(own, label, path, icon)| (Some(own) == self.section, label, path, icon))
    }
}
