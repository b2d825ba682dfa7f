//! Long tables: a search, an order, and one page of rows. All three are in the URL, so each view has a link.

use std::cmp::Ordering;

use askama::Template;
use askama::filters::Safe;
use ottla_trees::IndirectSort;
use serde::Serialize;

use crate::link;
use crate::shown::DisplayCount;

const PAGE_ROWS: usize = 50;

/// The part of a table that a URL asks for.
#[derive(Debug, Clone, Default)]
pub struct TableQuery {
    path: String,
    /// The other parameters of the URL. Links keep them.
    kept: Vec<(String, String)>,
    search: String,
    lower_search: String,
    /// The key of a column, with a leading `-` for a descending order.
    sort: String,
    /// The page number, counted from 0.
    page: usize,
    wants_all: bool,
}

/// One page of a table.
#[derive(Debug, Serialize)]
pub struct TablePage<T> {
    /// The number of rows on all pages together.
    pub total: usize,
    pub rows: Vec<T>,
    #[serde(skip)]
    query: TableQuery,
}

impl TableQuery {
    /// Reads `q`, `sort` and `page` from the decoded parameters of a URL.
    pub fn new(path: &str, pairs: Vec<(String, String)>, default_sort: &str) -> TableQuery {
        let mut query =
            TableQuery { path: path.to_owned(), sort: default_sort.to_owned(), ..Self::default() };
        for (name, value) in pairs {
            match name.as_str() {
                "q" => (query.lower_search, query.search) = (value.trim().to_lowercase(), value),
                "sort" => query.sort = value,
                "page" => query.page = value.parse::<usize>().unwrap_or(1).saturating_sub(1),
                "format" => query.wants_all = value == "csv",
                _ => query.kept.push((name, value)),
            }
        }
        query
    }

    /// Whether a name has each word of the search, in any case.
    pub fn matches(&self, name: &str) -> bool {
        self.lower_search.is_empty() || {
            let name = name.to_lowercase();
            self.lower_search.split_whitespace().all(|word| name.contains(word))
        }
    }

    pub fn sort_key(&self) -> &str {
        self.sort.trim_start_matches('-')
    }

    /// Sorts in the direction of the query. Equal rows keep their order.
    pub fn order<T>(&self, rows: &mut [T], ascending: impl Fn(&T, &T) -> Ordering) {
        let is_descending = self.sort.starts_with('-');
        rows.indirect_sort_by(|one, other| {
            if is_descending { ascending(other, one) } else { ascending(one, other) }
        });
    }

    /// Selects the requested page, and converts only its rows with `complete`. A page number beyond the end gives the last page.
    pub fn page_of<A, T>(mut self, all: Vec<A>, complete: impl FnMut(A) -> T) -> TablePage<T> {
        let total = all.len();
        let size = if self.wants_all { usize::MAX } else { PAGE_ROWS };
        self.page = self.page.min(total.saturating_sub(1) / size);
        let rows = all.into_iter().skip(self.page * size).take(size).map(complete).collect();
        TablePage { total, rows, query: self }
    }

    fn link(&self, sort: &str, last: (&str, &str)) -> String {
        let kept = self.kept.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        link::with_query(
            &self.path,
            kept.chain([("q", self.search.as_str()), ("sort", sort), last]),
        )
    }

    fn heading(&self, key: &str, label: &str, class: &str) -> Safe<String> {
        let order = (self.sort_key() == key).then(|| self.sort.starts_with('-'));
        let descends_next = order.map_or(class.contains("num"), |descends| !descends);
        let link = self.link(&format!("{}{key}", if descends_next { "-" } else { "" }), ("", ""));
        Safe(TableHeading { label, class, link, order }.to_string())
    }

    fn pager(&self, shown: usize, total: usize) -> Safe<String> {
        let before = self.page * PAGE_ROWS;
        let to = |page: usize| self.link(&self.sort, ("page", &page.to_string()));
        let pager = TablePager {
            range: [before + 1, before + shown, total].map(DisplayCount::of),
            previous: (self.page > 0).then(|| to(self.page)),
            next: (before + shown < total).then(|| to(self.page + 2)),
            csv: self.link(&self.sort, ("format", "csv")),
        };
        Safe(if total == 0 { String::new() } else { pager.to_string() })
    }
}

impl<T> TablePage<T> {
    pub fn is_searched(&self) -> bool {
        !self.query.lower_search.is_empty()
    }

    /// The search box. It must be outside the part of the page that is refreshed with the table.
    pub fn search_box(&self, label: &str) -> Safe<String> {
        Safe(TableSearch { label, query: &self.query }.to_string())
    }

    /// A `<th>` that sorts, at first from A to Z.
    pub fn heading(&self, key: &str, label: &str) -> Safe<String> {
        self.query.heading(key, label, "")
    }

    /// A `<th>` that sorts, at first with the largest on top.
    pub fn number_heading(&self, key: &str, label: &str) -> Safe<String> {
        self.query.heading(key, label, "num")
    }

    /// Like `number_heading`, for a column that is hidden on narrow screens.
    pub fn wide_heading(&self, key: &str, label: &str) -> Safe<String> {
        self.query.heading(key, label, "num wide")
    }

    pub fn pager(&self) -> Safe<String> {
        self.query.pager(self.rows.len(), self.total)
    }
}

#[derive(Template)]
#[template(path = "parts/heading.html")]
struct TableHeading<'a> {
    label: &'a str,
    class: &'a str,
    link: String,
    /// `Some(true)` if the table is sorted by this column in descending order, `Some(false)` if ascending, and otherwise `None`.
    order: Option<bool>,
}

#[derive(Template)]
#[template(path = "parts/search.html")]
struct TableSearch<'a> {
    label: &'a str,
    query: &'a TableQuery,
}

#[derive(Template)]
#[template(path = "parts/pager.html")]
struct TablePager {
    /// The numbers of the page's first and last row, and the total number of rows.
    range: [DisplayCount; 3],
    previous: Option<String>,
    next: Option<String>,
    csv: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(pairs: &[(&str, &str)]) -> TablePage<u32> {
        let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let query = TableQuery::new("/t", pairs.collect(), "-n");
        let mut rows = (0..102).collect::<Vec<u32>>();
        query.order(&mut rows, Ord::cmp);
        query.page_of(rows, |row| row)
    }

    #[test]
    fn any_page_number_gives_a_page_and_csv_gets_all_rows() {
        assert_eq!(page(&[("page", &usize::MAX.to_string())]).rows, [1, 0]);
        assert_eq!(page(&[("page", "x"), ("sort", "n")]).rows, (0..50).collect::<Vec<_>>());
        assert_eq!(page(&[("page", "2"), ("format", "csv")]).rows.len(), 102);
    }
}
