//! Records survive a round trip, and invalid JSON is rejected.

use super::*;

#[test]
fn there_and_back() {
    let record = ConsumedRecord {
        topic: Str::from("t"),
        partition: 2,
        offset: 17,
        timestamp: 5,
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: 3,
        key: Some(Bytes::from_static(b"k\xff\0\x01")),
        value: None,
        headers: vec![(Str::from("a"), Some(Bytes::from_static("\u{e9}".as_bytes())))],
    };
    let line = serde_json::to_string(&to_json(&record)).unwrap();
    let keep = KeptFields { partition: true, timestamp: true, ..KeptFields::default() };
    let read = from_json(&line, &Str::from("u"), keep).unwrap();
    let expected = ProducerRecord {
        topic: Str::from("u"),
        partition: Some(2),
        key: record.key,
        value: None,
        headers: record.headers,
        timestamp: Some(5),
    };
    assert_eq!(read, expected);
    let plain = from_json(&line, &Str::from("u"), KeptFields::default()).unwrap();
    assert_eq!((plain.partition, plain.timestamp), (None, None));
}

fn read(line: &str) -> Result<ProducerRecord, String> {
    from_json(
        line,
        &Str::from("u"),
        KeptFields { partition: true, timestamp: true, ..KeptFields::default() },
    )
}

#[test]
fn json_as_a_value_keeps_every_byte() {
    let deep = "[".repeat(1000) + &"]".repeat(1000);
    for json in
        [r#"{"z": 1.10, "a":123456789012345678901234567890,"a":"\u00e9"}"#, "1e400", "-0", &deep]
    {
        let record = read(&format!(r#"{{"key": {json} ,"value":{json}}}"#)).unwrap();
        assert_eq!([record.key.unwrap(), record.value.unwrap()], [json, json]);
    }
}

#[test]
fn the_shapes_of_other_tools_give_the_same_record() {
    let own = r#"{"partition":1,"timestamp":5,"key":"k","value":"v","headers":[{"key":"a","value":"b"},{"key":"a","value":null}]}"#;
    let kcat = r#"{"topic":"t","partition":1,"offset":0,"tstype":"create","ts":5,"broker":1,"headers":["a","b","a",null],"key":"k","payload":"v"}"#;
    let by_hand = r#"{"partition":1,"timestamp":5,"key_base64":"aw","value_base64":"dg==","headers":{"a":"b","a":null}}"#;
    let record = read(own).unwrap();
    assert_eq!(record.headers, [("a".into(), Some("b".into())), ("a".into(), None)]);
    assert_eq!([read(kcat), read(by_hand)], [Ok(record.clone()), Ok(record)]);
}

#[test]
fn a_line_that_would_lose_something_is_refused() {
    let many = format!(r#"{{"value":1,"headers":[{}1]}}"#, "1,".repeat(ITEMS_MAX));
    for (line, fault) in [
        (r#"{"id":1}"#, r#"no field "id""#),
        (r#"{"sensor":"a","value":3}"#, r#"no field "sensor""#),
        (r#"{"key":"k"}"#, "no value"),
        (r#"{"value":"a","payload":"b"}"#, "repeats"),
        (r#"{"value":"a"}{"value":"b"}"#, "trailing"),
        (r#"{"value":"\ud800"}"#, "value: "),
        (r#"{"value_base64":"!"}"#, "not base64"),
        (r#"{"value":1,"partition":"2"}"#, "partition: "),
        (r#"{"value":1,"timestamp":1.5}"#, "timestamp: "),
        (r#"{"value":1,"headers":"a=b"}"#, "headers: "),
        (r#"{"value":1,"headers":["a"]}"#, "no value"),
        (r#"{"value":1,"headers":[{"a":"b"}]}"#, "one key and one value"),
        ("[1]", "not an array"),
        (&many, "more than"),
    ] {
        let error = read(line).unwrap_err();
        assert!(error.contains(fault), "{line:.80}: {error}");
    }
}
