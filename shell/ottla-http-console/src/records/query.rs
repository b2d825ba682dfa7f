//! The query in the URL of a record list: its partitions, its starting point, its search, and how its rows are shown.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_console::link;
use ottla_console::pages::records::{self, RecordLine};
use ottla_console::payload::{DisplayPayload, PayloadView};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::filtering;
use ottla_http_records::payload::RecordPart;
use ottla_table::export::ExportColumns;

use super::scan::{NO_LEADER, RecordScan};
use super::search::RecordSearch;
use super::search_text::SearchText;
use super::stored::{KnownSchemas, StoredRecord};
use crate::leaders::{TopicLeaders, TopicPosition};

/// Larger records are formatted in a worker slot, off the network threads.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Formatting needs this many times a record's size, because of copies and escapes.
const FORMATTING_COPIES: usize = 16;
const COLUMNS_MAX: usize = 12;

pub(super) struct RecordQuery {
    pub(super) call: Arc<HttpCall>,
    start: ListStart,
    /// The partitions that the user has chosen. Empty means all partitions.
    chosen: Vec<i32>,
    pub(super) search: Option<Arc<RecordSearch>>,
    /// The display formats that the user has chosen for keys and for values, such as `text` or `hex`.
    views: [String; 2],
    reads_uncommitted: bool,
    /// The fields that the list shows in place of the value.
    columns: Option<ExportColumns>,
    column_names: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ListStart {
    Newest,
    Time(i64),
    Offset(i64),
}

impl RecordQuery {
    pub(super) fn of(call: Arc<HttpCall>) -> HttpResult<Arc<RecordQuery>> {
        RecordQuery::new(call, ListStart::Newest)
    }

    /// Parses the query for a download, which by default lists the oldest record first. The file may be loaded into a topic again.
    /// If the newest record came first, the oldest value of each key would then win, and deleted keys would come back.
    pub(super) fn in_log_order(call: Arc<HttpCall>) -> HttpResult<Arc<RecordQuery>> {
        RecordQuery::new(call, ListStart::Offset(0))
    }

    /// `usual_start` is where the list begins if the request has no search and no start of its own.
    fn new(call: Arc<HttpCall>, usual_start: ListStart) -> HttpResult<Arc<RecordQuery>> {
        let text = |name: &str| call.queries(name).next().unwrap_or_default();
        let number = |name: &str| {
            let number = text(name).parse::<i64>().ok().filter(|number| *number >= 0);
            number.ok_or_else(|| {
                HttpError::new(422, format!("fill in the {name} at which the list begins"))
            })
        };
        let start = match text("from").as_str() {
            "" | "newest" => usual_start,
            "oldest" => ListStart::Offset(0),
            "time" => ListStart::Time(number("time")?),
            "offset" => ListStart::Offset(number("offset")?),
            _ => {
                return Err(HttpError::new(
                    422,
                    "the parameter from is newest, oldest, time or offset",
                ));
            }
        };
        let chosen: Result<_, _> = text("partition")
            .split([',', ' '])
            .filter(|one| !one.is_empty())
            .map(str::parse)
            .collect();
        let chosen = chosen
            .map_err(|_| HttpError::new(422, "write partitions as numbers, separated by commas"))?;
        let search_text = Some(text("q")).filter(|search_text| !search_text.is_empty());
        let search = RecordSearch {
            text: search_text
                .map(|search_text| SearchText::new(&search_text, text("regex") == "true"))
                .transpose()?,
            place: text("in"),
            as_numbers: ["key", "value"].map(|part| text(part) == "number"),
            filter: filtering::of_query(&call, 422)?,
            ..RecordSearch::default()
        };
        let views = ["key", "value"].map(text);
        let reads_uncommitted = text("uncommitted") == "true";
        Ok(Arc::new(RecordQuery {
            start,
            chosen,
            search: (search.text.is_some() || search.filter.is_some()).then(|| Arc::new(search)),
            views,
            reads_uncommitted,
            columns: columns_of(&text("columns"))?,
            column_names: text("columns"),
            call,
        }))
    }

    pub(super) fn is_backward(&self) -> bool {
        self.start == ListStart::Newest
    }

    /// The current leaders, and the partitions of the list.
    pub(super) fn leaders(&self) -> HttpResult<(TopicLeaders, Vec<i32>)> {
        let leaders = TopicLeaders::of(&self.call, self.reads_uncommitted)?;
        let all = &leaders.topic.partitions;
        if let Some(lacking) = self.chosen.iter().find(|index| all.get(index).is_none()) {
            let count = all.len();
            return Err(HttpError::new(
                422,
                format!("the topic has no partition {lacking}: it has {count}, counted from 0"),
            ));
        }
        let indexes = all.iter().map(|(index, _)| *index);
        let partitions =
            indexes.filter(|index| self.chosen.is_empty() || self.chosen.contains(index)).collect();
        Ok((leaders, partitions))
    }

    /// Starts a scan at the beginning of the list, or at the position `resumed`. A partition that is missing from `resumed` has
    /// been read completely.
    pub(super) async fn scan(&self, resumed: Option<&TopicPosition>) -> HttpResult<RecordScan> {
        let (mut leaders, partitions) = self.leaders()?;
        if self.search.is_some() {
            // Use separate connections: a quota may throttle them, and that must not stall the caller's other pages.
            leaders.client = ottla_on_os::client_of(&self.call.node()?.gateway, &self.call.caller);
        }
        let at_time = match self.start {
            ListStart::Time(millis) if resumed.is_none() => {
                leaders.offsets(&partitions, millis).await
            }
            _ => TopicPosition::new(),
        };
        let bounds = leaders.bounds(&partitions).await;
        let range_of = |index: &i32| {
            let (start, end) = *bounds.get(index)?;
            let edge = match (resumed, self.start) {
                (Some(resumed), ListStart::Newest) => resumed.get(index).copied().unwrap_or(start),
                (Some(resumed), _) => resumed.get(index).copied().unwrap_or(end),
                (None, ListStart::Newest) => end,
                (None, ListStart::Offset(offset)) => offset,
                (None, ListStart::Time(_)) => {
                    Some(*at_time.get(index)?).filter(|found| *found >= 0).unwrap_or(end)
                }
            };
            let edge = edge.clamp(start, end);
            Some((*index, if self.is_backward() { start..edge } else { edge..end }))
        };
        let ranges: BTreeMap<_, _> = partitions.iter().filter_map(range_of).collect();
        let silent: Vec<i32> =
            partitions.into_iter().filter(|index| !ranges.contains_key(index)).collect();
        let mut scan = RecordScan::new(
            self.call.node()?,
            leaders,
            (ranges, self.is_backward()),
            self.search.clone(),
        )?;
        scan.schemas = Arc::new(KnownSchemas::new(&self.call)?);
        scan.faults.extend(silent.into_iter().map(|index| (index, NO_LEADER.to_owned())));
        Ok(scan)
    }

    pub(super) async fn line(
        self: &Arc<Self>,
        record: StoredRecord,
        schemas: &Arc<KnownSchemas>,
    ) -> HttpResult<RecordLine> {
        let query = Arc::clone(self);
        let schemas = Arc::clone(schemas);
        offload_if_large(&self.call, record, move |record| query.line_of(&record, &schemas)).await
    }

    fn line_of(&self, record: &StoredRecord, schemas: &KnownSchemas) -> RecordLine {
        let search_text = |place: &str| self.search.as_ref()?.text_for(place);
        let [key, value] = [(RecordPart::Key, 0), (RecordPart::Value, 1)].map(|(part, at)| {
            let reading = schemas.read_part(record, part);
            let view = PayloadView::by_name(&self.views[at]);
            DisplayPayload::line(record.bytes(part), reading.as_ref(), view, &|text| {
                search_text(part.name())?.find(text.as_bytes())
            })
        });
        let found_header = search_text("headers").and_then(|search_text| {
            let (name, value) =
                record.header_pairs().find(|one| search_text.is_in_header(*one, true))?;
            let pair = [name, b"=", value.unwrap_or_default()].concat();
            let find = |text: &str| search_text.find(text.as_bytes());
            Some(DisplayPayload::line(Some(&pair), None, PayloadView::Text, &find))
        });
        let texts =
            self.columns.as_ref().map(|columns| schemas.view(record, |view| columns.texts(view)));
        let fields = texts.into_iter().flatten().map(|text| {
            let find = |text: &str| search_text("value")?.find(text.as_bytes());
            Some(DisplayPayload::line(Some(text?.as_bytes()), None, PayloadView::Text, &find))
        });
        let path = link::record(self.call.parameter("topic"), record.partition, record.offset);
        RecordLine {
            link: link::with_query(
                &path,
                ["key", "value"].into_iter().zip(self.views.each_ref().map(String::as_str)),
            ),
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp.into(),
            transaction: record.transaction,
            key: key.with_integer(record.bytes(RecordPart::Key)),
            value,
            fields: records::column_names(&self.column_names)
                .map(str::to_owned)
                .zip(fields)
                .collect(),
            headers: record.headers_count,
            found_header,
        }
    }
}

/// A column name that does not say which part of the record it means is a field of the value.
fn columns_of(text: &str) -> HttpResult<Option<ExportColumns>> {
    let path = |name: &str| match name.split_once(['.', '[']) {
        Some(("key" | "value" | "headers", _)) => name.to_owned(),
        None if name == "value" => name.to_owned(),
        _ => format!("value.{name}"),
    };
    let paths = Vec::from_iter(records::column_names(text).map(path));
    if paths.len() > COLUMNS_MAX {
        return Err(HttpError::new(422, format!("the list has room for {COLUMNS_MAX} columns")));
    }
    let columns = (!paths.is_empty()).then(|| ExportColumns::chosen(&paths));
    columns.transpose().map_err(|problem| HttpError::new(422, problem))
}

/// Runs the work on a record off the network threads if the record is large, or may become large when it is decoded.
pub(super) async fn offload_if_large<T: Send + 'static>(
    call: &HttpCall,
    record: StoredRecord,
    work: impl FnOnce(StoredRecord) -> T + Send + 'static,
) -> HttpResult<T> {
    let has_schema = [RecordPart::Key, RecordPart::Value].map(|part| record.framed(part).is_some());
    let size = record.size() + record.headers_count;
    let turns = call.work(size > INLINE_BYTES_MAX || has_schema.contains(&true))?;
    let wording = async {
        let _room = turns.workers.room(size * FORMATTING_COPIES).await;
        work(record)
    };
    Ok(turns.run(wording).await)
}

/// Formats a position as pairs of partition and offset, such as `0:12,1:7`.
pub(super) fn write_position(position: &TopicPosition) -> String {
    position.iter().map(|(index, offset)| format!("{index}:{offset}")).collect::<Vec<_>>().join(",")
}

pub(super) fn read_position(text: &str) -> HttpResult<TopicPosition> {
    let pair = |pair: &str| {
        let (index, offset) = pair.split_once(':')?;
        Some((index.parse().ok()?, offset.parse().ok()?))
    };
    let position = text.split(',').filter(|pair| !pair.is_empty()).map(pair).collect::<Option<_>>();
    position
        .ok_or_else(|| HttpError::new(422, "write a position as PARTITION:OFFSET,PARTITION:OFFSET"))
}
