//! Export and load are inverses. Random records pass through both, with and without the escaping of formulas.

use ottla_random::SplitMix;
use serde_json::{Map, Value, json};

use super::{LoadOptions, LoadSchemas, LoadedRow, TableLoader};
use crate::export::ExportColumns;
use crate::record::{PartView, RecordView};

/// Pieces of text that mean something to CSV, to a spreadsheet, to JSON or to the loader.
const PIECES: &str = "a|Köln|'|=|+49|-|@|;|,|\"|\\|\n|\r|\t| |.|[|]|{}|[1]|0|007|1.50|true|TRUE|null|NULL|\0|\u{feff}|＝";

fn text(random: &mut SplitMix) -> String {
    let pieces = Vec::from_iter(PIECES.split('|'));
    (0..random.below(4)).map(|_| *random.pick(&pieces)).collect()
}

fn object(random: &mut SplitMix, depth: usize) -> Value {
    let members = (0..random.below(4)).map(|_| {
        let name = if random.one_in(4) { text(random) } else { format!("f{}", random.below(3)) };
        (name, field(random, depth))
    });
    Value::Object(Map::from_iter(members))
}

fn field(random: &mut SplitMix, depth: usize) -> Value {
    match random.below(if depth < 2 { 9 } else { 7 }) {
        0 => Value::Null,
        1 => json!(random.one_in(2)),
        2 => json!(random.next_u64() as i64 >> random.below(64)),
        3 => json!(random.below(1000) as f64 / 8.0),
        4..7 => json!(text(random)),
        7 => (0..random.below(3)).map(|_| field(random, depth + 1)).collect(),
        _ => object(random, depth + 1),
    }
}

fn part(random: &mut SplitMix) -> Option<Vec<u8>> {
    Some(match random.below(8) {
        0 => return None,
        1 => random.next_u64().to_be_bytes()[..random.below(9)].to_vec(),
        2 | 3 => text(random).into_bytes(),
        4 => format!("{:#}", object(random, 0)).into_bytes(),
        _ => object(random, 0).to_string().into_bytes(),
    })
}

fn record(random: &mut SplitMix) -> LoadedRow {
    let headers = (0..random.below(4)).map(|_| {
        let name = if random.one_in(4) { text(random) } else { "h".to_owned() };
        (name, part(random))
    });
    LoadedRow {
        number: 0,
        headers: headers.collect(),
        key: part(random),
        value: part(random),
        partition: Some(random.below(3) as i32),
        timestamp: Some(random.below_i64(1 << 41)),
    }
}

fn with_view<T>(record: &LoadedRow, inspect: impl FnOnce(&RecordView<'_>) -> T) -> T {
    let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
    inspect(&RecordView {
        partition: record.partition.unwrap(),
        timestamp: record.timestamp.unwrap(),
        key: PartView::new(record.key.as_deref(), None),
        value: PartView::new(record.value.as_deref(), None),
        headers: &Vec::from_iter(headers),
        ..RecordView::default()
    })
}

fn exported(records: &[LoadedRow], is_guarded: bool) -> String {
    let mut columns = ExportColumns::all(false);
    columns.guard.is_off = !is_guarded;
    records.iter().for_each(|record| with_view(record, |view| columns.add_columns(view)).unwrap());
    columns.sort();
    let rows = records.iter().map(|record| with_view(record, |view| columns.row(view)).unwrap());
    columns.header() + &rows.collect::<String>()
}

fn loaded(file: &str) -> Result<Vec<LoadedRow>, String> {
    let options =
        LoadOptions { keeps_partition: true, keeps_timestamp: true, ..LoadOptions::default() };
    let mut loader = TableLoader::new(options);
    loader.push(file.as_bytes());
    loader.push(b"");
    std::iter::from_fn(|| loader.next_row(LoadSchemas::default())).collect()
}

/// Normalizes what a round trip may change: the spaces and the field order of a JSON object in the value, and the order of the
/// headers.
fn comparable(mut record: LoadedRow) -> LoadedRow {
    let json =
        record.value.as_deref().and_then(|value| serde_json::from_slice::<Value>(value).ok());
    if let Some(mut object) = json.filter(Value::is_object) {
        object.sort_all_objects();
        record.value = Some(object.to_string().into_bytes());
    }
    record.headers.sort();
    LoadedRow { number: 0, ..record }
}

#[test]
fn the_records_of_an_export_come_back() {
    for seed in 0..1500 {
        let mut random = SplitMix::new(seed);
        let records = Vec::from_iter((0..=random.below(5)).map(|_| record(&mut random)));
        let file = exported(&records, seed % 2 == 0);
        let back = loaded(&file).unwrap_or_else(|refusal| panic!("seed {seed}: {refusal}\n{file}"));
        assert_eq!(back.len(), records.len(), "seed {seed}\n{file}");
        for (back, record) in back.into_iter().zip(records) {
            assert_eq!(comparable(back), comparable(record), "seed {seed}\n{file}");
        }
    }
}

#[test]
fn an_edited_cell_counts_more_than_its_exact_json() {
    let record = LoadedRow {
        key: Some(br#"{"id": 41}"#.to_vec()),
        value: Some(br#"{"a":null,"b":"[77]"}"#.to_vec()),
        partition: Some(0),
        timestamp: Some(0),
        ..LoadedRow::default()
    };
    let file = exported(&[record], true).replacen(r#"41,,"[77]""#, r#"42,5,"x""#, 1);
    let back = loaded(&file).unwrap().remove(0);
    assert_eq!(back.key.unwrap(), br#"{"id":42}"#);
    assert_eq!(back.value.unwrap(), br#"{"a":5,"b":"x"}"#);
}

#[test]
fn empty_cells_alone_delete_no_key() {
    let file = "partition,offset,timestamp,key,value.city\r\n0,0,0,\"ann\",\r\n";
    assert!(loaded(file).unwrap_err().contains("-Z sends such rows as tombstones"));
}
