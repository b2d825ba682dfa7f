//! Producers, topics and groups as one graph. The templates draw it: three lists, and curves between them.
//!
//! A "link" is the traffic between one producer or group and one topic. A "box" is a node of the drawn graph, and a "curve" is an
//! edge between two boxes.

use std::collections::BTreeMap;

use askama::Template;
use ottla_trees::IndirectSort;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::name::DisplayName;
use crate::shown::{DisplayByteRate, DisplayCount, DisplayDuration, DisplayRate};
use crate::table::TablePage;

/// The maximum number of boxes in one column of the graph.
const BOXES_MAX: usize = 16;
/// Pixels from one box to the next, as in `sections.css`.
const PITCH: usize = 64;

#[derive(Template, Serialize)]
#[template(path = "flow.html")]
pub struct FlowPage {
    pub is_measured: bool,
    pub gaps: Vec<String>,
    #[serde(skip)]
    pub graph: FlowGraph,
    pub table: TablePage<FlowLink>,
}

/// A producer that writes to a topic, or a group that reads one.
#[derive(Debug, Clone, Default, Serialize)]
pub struct FlowLink {
    pub is_group: bool,
    /// The client id, or the group. `None` for the writers that the user may not see, or that no broker has named.
    pub name: Option<DisplayName>,
    pub user: Option<DisplayName>,
    pub topic: String,
    pub records: DisplayRate,
    pub bytes: DisplayByteRate,
    pub lag: DisplayCount,
    pub lag_ms: DisplayDuration,
    #[serde(skip)]
    pub is_falling_behind: bool,
}

/// The graph that the page draws: the busiest topics, with their busiest producers and groups.
#[derive(Debug, Default)]
pub struct FlowGraph {
    /// The three columns of boxes: producers, topics and groups.
    columns: [FlowColumn; 3],
    /// The curves from the producers to the topics, and the curves from the topics to the groups.
    curves: [Vec<FlowCurve>; 2],
    height: usize,
}

#[derive(Debug, Default)]
struct FlowColumn {
    boxes: Vec<FlowBox>,
    left_out: usize,
}

/// A box of the graph. It adds up several links, and takes its names from the first of them.
#[derive(Debug)]
struct FlowBox {
    sum: FlowLink,
    /// Indexes into the list of links.
    links: Vec<usize>,
}

#[derive(Debug)]
struct FlowCurve {
    /// The indexes of the two boxes that the curve connects, each within its column.
    ends: (usize, usize),
    path: String,
    width: String,
    records: DisplayRate,
    is_falling_behind: bool,
}

impl FlowGraph {
    pub fn of(links: &[FlowLink]) -> FlowGraph {
        let mut topics = boxes(links, |link| Some(&link.topic));
        for topic in &mut topics {
            topic.sum = sum(topic.links.iter().map(|at| &links[*at]), |link| !link.is_group);
        }
        let mut topics = FlowColumn::busiest(topics, 0);
        // Keep the topics of a producer together. An order by rate would change with each refresh.
        topics.boxes.sort_by_cached_key(|FlowBox { sum, .. }| {
            (sum.is_group, sum.name.clone().filter(|_| !sum.is_group), sum.topic.clone())
        });
        let places = topics.boxes.iter().enumerate().map(|(at, one)| (one.sum.topic.as_str(), at));
        let places: BTreeMap<&str, usize> = places.collect();
        let topic_of = |at: &usize| places.get(links[*at].topic.as_str()).copied();
        let [producers, groups] = [false, true].map(|is_group| {
            let mut all = boxes(links, |link| {
                (link.is_group == is_group).then_some((&link.name, &link.user))
            });
            let count = all.len();
            all.retain(|one| one.links.iter().any(|at| topic_of(at).is_some()));
            let unconnected = count - all.len();
            let mut column = FlowColumn::busiest(all, unconnected);
            // Place each box near its topics, so that few curves cross.
            column.boxes.sort_by_cached_key(|one| {
                let places = || one.links.iter().filter_map(topic_of);
                (
                    places().sum::<usize>() * 100 / places().count(),
                    one.sum.name.clone(),
                    one.sum.user.clone(),
                )
            });
            column
        });
        let counts = [&producers, &topics, &groups].map(|column| column.boxes.len());
        let height = counts.iter().max().map_or(0, |count| count * PITCH);
        let middle = |column: usize, at: usize| {
            (height - counts[column] * PITCH) / 2 + at * PITCH + PITCH / 2
        };
        let peak = links.iter().filter_map(|link| link.records.0).fold(1.0, f64::max);
        let curves = [(0, &producers), (1, &groups)].map(|(side, column)| {
            let pairs = column
                .boxes
                .iter()
                .enumerate()
                .flat_map(|(own, one)| one.links.iter().map(move |at| (own, at)));
            let curves = pairs.filter_map(|(own, at)| {
                let ends = if side == 0 { (own, topic_of(at)?) } else { (topic_of(at)?, own) };
                Some(FlowCurve::of(
                    &links[*at],
                    ends,
                    [middle(side, ends.0), middle(side + 1, ends.1)],
                    peak,
                ))
            });
            curves.collect()
        });
        FlowGraph { columns: [producers, topics, groups], curves, height }
    }
}

impl FlowColumn {
    fn busiest(mut boxes: Vec<FlowBox>, unconnected: usize) -> FlowColumn {
        let weight = |one: &FlowBox| (one.sum.records.0.unwrap_or(0.0), one.sum.lag.0.unwrap_or(0));
        boxes.indirect_sort_by(|one, other| {
            let one = weight(one);
            let other = weight(other);
            other.0.total_cmp(&one.0).then(other.1.cmp(&one.1))
        });
        let left_out = boxes.len().saturating_sub(BOXES_MAX) + unconnected;
        boxes.truncate(BOXES_MAX);
        FlowColumn { boxes, left_out }
    }
}

impl FlowCurve {
    fn of(link: &FlowLink, ends: (usize, usize), [from, to]: [usize; 2], peak: f64) -> FlowCurve {
        let share = (link.records.0.unwrap_or(0.0) / peak).sqrt();
        FlowCurve {
            ends,
            path: format!("M0 {from}C50 {from} 50 {to} 100 {to}"),
            width: format!("{:.0}", 2.0 + 16.0 * share),
            records: link.records,
            is_falling_behind: link.is_falling_behind,
        }
    }
}

fn boxes<'a, K: Ord>(
    links: &'a [FlowLink],
    key: impl Fn(&'a FlowLink) -> Option<K>,
) -> Vec<FlowBox> {
    let mut places = BTreeMap::<K, Vec<usize>>::new();
    for (at, key) in links.iter().enumerate().filter_map(|(at, link)| Some((at, key(link)?))) {
        places.entry(key).or_default().push(at);
    }
    let summed = |places: Vec<usize>| FlowBox {
        sum: sum(places.iter().map(|at| &links[*at]), |_| true),
        links: places,
    };
    places.into_values().map(summed).collect()
}

/// Combines links into one. It adds up the lags of all links, but the rates only of those for which `counts` returns true.
fn sum<'a>(
    links: impl Iterator<Item = &'a FlowLink> + Clone,
    counts: fn(&FlowLink) -> bool,
) -> FlowLink {
    let rates = |rate: fn(&FlowLink) -> Option<f64>| {
        links.clone().filter(|link| counts(link)).filter_map(rate).reduce(|one, other| one + other)
    };
    FlowLink {
        records: rates(|link| link.records.0).into(),
        bytes: rates(|link| link.bytes.0).into(),
        lag: links.clone().filter_map(|link| link.lag.0).reduce(i64::saturating_add).into(),
        lag_ms: links.clone().filter_map(|link| link.lag_ms.0).max().into(),
        ..links.clone().next().cloned().unwrap_or_default()
    }
}

impl FlowLink {
    fn label(&self) -> String {
        self.name.as_ref().map_or("Unnamed clients".to_owned(), ToString::to_string)
    }

    /// The link target of a box: a group's own page, or for a producer the graph filtered to that producer.
    fn address(&self) -> String {
        match &self.name {
            Some(name) if self.is_group => link::group(&name.0),
            name => {
                link::with_query("/console/flow", [("q", name.as_ref().map_or("", |name| &name.0))])
            }
        }
    }
}

impl ConsolePage for FlowPage {
    const SECTION: ConsoleSection = ConsoleSection::Flow;
    const SCRIPT: Option<&'static str> = Some("flow.js");
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        "Flow".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_graph_keeps_the_busiest_and_counts_the_rest() {
        let links = (0..100).flat_map(|at| {
            [false, true].map(|is_group| FlowLink {
                is_group,
                name: Some(DisplayName(if is_group { format!("g{at}") } else { "p".to_owned() })),
                topic: format!("t{at:02}"),
                records: f64::from(at).into(),
                ..FlowLink::default()
            })
        });
        let graph = FlowGraph::of(&links.collect::<Vec<_>>());
        let sizes = graph.columns.each_ref().map(|column| (column.boxes.len(), column.left_out));
        assert_eq!(sizes, [(1, 0), (16, 84), (16, 84)]);
        let [producer, topic, group] = graph.columns.each_ref().map(|column| &column.boxes[0].sum);
        assert_eq!((producer.records.0, topic.records.0), (Some(4950.0), Some(84.0)));
        assert_eq!((topic.topic.as_str(), group.label().as_str()), ("t84", "g84"));
        assert_eq!(
            graph.curves.each_ref().map(|curves| &curves[0].path),
            ["M0 512C50 512 50 32 100 32", "M0 32C50 32 50 32 100 32"]
        );
    }
}
