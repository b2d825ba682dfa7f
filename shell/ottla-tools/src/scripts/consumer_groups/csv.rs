//! The CSV of `--export` and `--from-file`: `topic,partition,offset`, with the group before it if there are several.

use ottla_client::TopicPartition;

use crate::scripts::error::ScriptOutcome;
use crate::scripts::layout::{escape_control, joined};

/// An offset for a partition, of one group or of any.
pub(super) type PlannedOffset = (Option<String>, TopicPartition, i64);

pub(super) fn line(cells: &[String]) -> String {
    // Kafka's CSV library quotes every text that is longer than this, whatever it contains.
    const PLAIN_MAX: usize = 24;
    let cells = cells.iter().map(|cell| {
        let is_plain =
            cell.chars().count() <= PLAIN_MAX && cell.chars().all(|character| character > ',');
        if is_plain {
            escape_control(cell)
        } else {
            format!("\"{}\"", escape_control(cell).replace('"', "\"\""))
        }
    });
    joined(cells, ",") + "\n"
}

pub(super) fn parse(path: &str, text: &str) -> ScriptOutcome<Vec<PlannedOffset>> {
    let text = text.replace("\r\n", "\n");
    let lines = (1..).zip(text.split(['\n', '\r'])).filter(|(_, line)| !line.trim().is_empty());
    let fault =
        |number: u64| format!("{path}, line {number}: expected [group,]topic,partition,offset");
    lines.map(|(number, line)| Ok(planned(line).ok_or_else(|| fault(number))?)).collect()
}

fn planned(line: &str) -> Option<PlannedOffset> {
    // Spreadsheets may end a line with a comma, and Kafka accepts that.
    let line = line.trim_end().strip_suffix(',').unwrap_or(line);
    // Only the name of a group can contain a comma.
    let mut cells = line.rsplitn(4, ',').map(str::trim).map(|cell| {
        let inner = cell.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        inner.map_or_else(|| cell.to_owned(), |inner| inner.replace("\"\"", "\""))
    });
    let offset = cells.next()?.parse().ok()?;
    let index = cells.next()?.parse().ok()?;
    let topic = cells.next()?;
    Some((cells.next(), TopicPartition::new(topic, index), offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_is_read_back_and_a_bad_line_is_named() {
        let group = "a, \"b\"";
        let partition = TopicPartition::new("t", 1);
        let text = line(&[group, "t", "1", "7"].map(str::to_owned)) + "t,1,8,\r\n\r\n";
        assert_eq!(
            parse("f", &text),
            Ok(vec![(Some(group.to_owned()), partition.clone(), 7), (None, partition, 8)])
        );
        let error = parse("f", &(text + "t;1;9")).unwrap_err();
        assert_eq!(error.to_string(), "f, line 4: expected [group,]topic,partition,offset");
    }
}
