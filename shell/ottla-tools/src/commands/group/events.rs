//! Shows why a group has rebalanced.

use ottla_client::admin::GroupEvent;
use serde_json::{Value, json};
use time::format_description::well_known::Rfc3339;

use crate::commands::table;
use crate::output;

/// The maximum number of events in the text output, which shows only the latest ones.
const ROWS_MAX: usize = 8;

pub(super) fn text(events: &[GroupEvent]) -> String {
    if events.is_empty() {
        return String::new();
    }
    let last = &events[events.len().saturating_sub(ROWS_MAX)..];
    let mut table = table::table(&["TIME", "REASON", "CLIENT", "HOST", "MEMBER"]);
    for event in last {
        let time = time::OffsetDateTime::from_unix_timestamp(event.time_ms / 1000).ok();
        let time = time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default();
        let cells = [&time, &event.reason, &event.client_id, &event.host, &event.member_id];
        table.add_row(cells.map(|cell| if cell.is_empty() { "-" } else { cell }));
    }
    let mut text = format!("\nlast rebalances and refused joins:\n{}", table::text(&table));
    if let Some(event) = last.iter().rfind(|event| !event.fix.is_empty()) {
        text.push_str(&format!("likely fix: {}\n", output::escape_control(&event.fix)));
    }
    text
}

pub(super) fn json(events: &[GroupEvent]) -> Value {
    let object = |event: &GroupEvent| {
        json!({
            "timestamp": event.time_ms,
            "kind": event.kind,
            "member_id": event.member_id,
            "client_id": event.client_id,
            "host": event.host,
            "reason": event.reason,
            "fix": (!event.fix.is_empty()).then_some(&event.fix),
        })
    };
    events.iter().map(object).collect()
}
