//! Goal: decoded values share the frame's memory, and no frame takes more memory than allowed.

use bytes::Bytes;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::{
    CreateTopicsResponse, MetadataRequest, ProduceRequest, produce_request,
};
use ottla_protocol::{
    DecodeErrorKind, Decoder, Encoder, Message, Str, decode_exact, encode_to_bytes,
};

#[test]
fn strings_and_records_are_slices_of_the_frame() {
    let partition = produce_request::PartitionProduceData {
        records: Some(Bytes::from(vec![1; 100_000])),
        ..Default::default()
    };
    let topic = produce_request::TopicProduceData {
        name: Str::from("a-topic-of-some-length"),
        partition_data: vec![partition],
        ..Default::default()
    };
    let request = ProduceRequest {
        transactional_id: Some(Str::from("transaction")),
        topic_data: vec![topic],
        ..Default::default()
    };
    for version in 3..=12 {
        let frame = encode_to_bytes(&request, version).expect("encodes");
        let within = |bytes: &[u8]| frame.as_ptr_range().contains(&bytes.as_ptr());
        let read: ProduceRequest = decode_exact(frame.clone(), version).expect("decodes");
        assert!(within(read.transactional_id.as_ref().expect("set").as_bytes()));
        assert!(within(read.topic_data[0].name.as_bytes()));
        let records = read.topic_data[0].partition_data[0].records.as_ref().expect("set");
        assert!(within(records) && within(&records[records.len() - 1..]));
    }
}

#[test]
fn a_detached_string_releases_the_frame() {
    let frame = Bytes::from_static(b"\0\x03abc");
    let text = Decoder::new(frame.clone()).string("text", false).expect("text");
    assert!(frame.as_ptr_range().contains(&text.as_bytes().as_ptr()));
    assert!(!frame.as_ptr_range().contains(&text.detach().as_bytes().as_ptr()));
    assert_eq!(text, text.detach());
}

#[test]
fn many_small_elements_exceed_the_memory_budget() {
    // 900,000 topics of a few bytes each would take 70 MB once decoded.
    let mut e = Encoder::new();
    e.put_unsigned_varint(900_001);
    e.put_slice(&[1; 3 * 900_001]);
    let error = decode_exact::<MetadataRequest>(e.into_bytes(), 9).expect_err("too large");
    assert_eq!(error.kind(), DecodeErrorKind::BudgetExceeded);
}

#[test]
fn a_budget_can_be_set_lower() {
    let request =
        MetadataRequest { topics: Some(vec![Default::default(); 50]), ..Default::default() };
    let frame = encode_to_bytes(&request, 9).expect("encodes");
    assert!(MetadataRequest::decode(&mut Decoder::with_budget(frame.clone(), 100), 9).is_err());
    assert!(MetadataRequest::decode(&mut Decoder::with_budget(frame, 10_000), 9).is_ok());
}

#[test]
fn invalid_utf8_is_replaced() {
    let mut d = Decoder::new(Bytes::from_static(b"\0\x02\xffa"));
    assert_eq!(d.string("client id", false).expect("readable").as_str(), "\u{fffd}a");
}

/// Goal: every string that was read can be written again, although replaced bytes take more room.
#[test]
fn a_string_that_grows_too_long_is_refused() {
    for flexible in [false, true] {
        let read = |invalid: usize| {
            let mut frame = Encoder::new();
            match flexible {
                true => frame.put_unsigned_varint(invalid as u32 + 1),
                false => frame.put_i16(invalid as i16),
            }
            frame.put_slice(&vec![0xff; invalid]);
            Decoder::new(frame.into_bytes()).string("group id", flexible)
        };
        let longest = read(10_922).expect("readable");
        assert!(Encoder::new().string("group id", longest.as_bytes(), flexible).is_ok());
        assert_eq!(read(10_923).unwrap_err().kind(), DecodeErrorKind::InvalidLength(32_769));
    }
}

/// Goal: a long error message is shortened, so that the response can be sent and the connection stays open.
#[test]
fn a_long_error_message_is_shortened() {
    let received = |text: String| {
        let topic = CreatableTopicResult {
            error_message: Some(Str::from(text)),
            ..CreatableTopicResult::default()
        };
        let response = CreateTopicsResponse { topics: vec![topic], ..Default::default() };
        let bytes = encode_to_bytes(&response, 7).expect("encodes");
        let read: CreateTopicsResponse = decode_exact(bytes, 7).expect("decodes");
        read.topics[0].error_message.as_ref().expect("a message").to_string()
    };
    assert_eq!(received("x".repeat(32_767)), "x".repeat(32_767));
    assert_eq!(received("x".repeat(40_000)), "x".repeat(32_767));
    // These characters take two bytes each. One that does not fit completely is left out.
    assert_eq!(received("\u{fc}".repeat(20_000)), "\u{fc}".repeat(16_383));
    let name = CreatableTopicResult { name: Str::from("x".repeat(40_000)), ..Default::default() };
    let response = CreateTopicsResponse { topics: vec![name], ..Default::default() };
    assert!(encode_to_bytes(&response, 7).is_err());
}
