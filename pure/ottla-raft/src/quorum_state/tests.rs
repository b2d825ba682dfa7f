//! Tests of reading and writing Kafka's `quorum-state` file.

use super::*;

/// Goal: files written by Apache Kafka 4.4 can be read.
#[test]
fn files_of_kafka_are_read() {
    let old = r#"{"clusterId":"","leaderId":3000,"leaderEpoch":7,"votedId":-1,"appliedOffset":0,
        "currentVoters":[{"voterId":3000}],"data_version":0}"#;
    let state = parse(old.as_bytes()).unwrap();
    let read = ElectionState { epoch: 7, leader: Some(NodeId(3000)), ..ElectionState::default() };
    assert_eq!(state, read);
    assert!(names_voter(old.as_bytes(), NodeId(3000)) && !names_voter(old.as_bytes(), NodeId(1)));
    let new = r#"{"leaderId":-1,"leaderEpoch":2,"votedId":1,
        "votedDirectoryId":"JEXY6aqzQY-32P5TStzaFg","data_version":1}"#;
    let voted = parse(new.as_bytes()).unwrap().voted.unwrap();
    assert_eq!(voted.id, NodeId(1));
    assert_eq!(voted.directory_id.unwrap().to_string(), "JEXY6aqzQY-32P5TStzaFg");
}

#[test]
fn a_written_state_is_read_back() {
    let voted = |directory| Some(ReplicaKey { id: NodeId(2), directory_id: directory });
    let cases = [
        ElectionState::default(),
        ElectionState { epoch: 5, leader: Some(NodeId(1)), voted: None, votes_from: 105 },
        ElectionState { epoch: 6, leader: None, voted: voted(None), votes_from: 0 },
        ElectionState { epoch: 6, votes_from: ElectionState::BLANK, ..ElectionState::default() },
    ];
    for state in cases {
        let voters = [NodeId(1), NodeId(2)];
        assert_eq!(parse(format(&state, Some(&voters)).as_bytes()), Ok(state.clone()));
        assert_eq!(parse(format(&state, None).as_bytes()), Ok(state));
    }
    let voted = voted(Some(Uuid::ONE));
    let state = ElectionState { epoch: 6, voted, ..ElectionState::default() };
    assert_eq!(parse(format(&state, None).as_bytes()), Ok(state));
}

#[test]
fn invalid_files_are_rejected() {
    for text in ["", "{}", "[]", r#"{"leaderEpoch":1,"data_version":2}"#, r#"{"leaderEpoch":"1"}"#]
    {
        assert!(parse(text.as_bytes()).is_err(), "{text}");
    }
}

#[test]
fn only_a_node_that_was_alone_has_no_other_voter() {
    let file = |voters: Option<&[NodeId]>| Some(format(&ElectionState::default(), voters));
    let me = Some(&[NodeId(1)][..]);
    let both = Some(&[NodeId(1), NodeId(2)][..]);
    for (text, elected_by, has_records, expected, why) in [
        (None, None, false, false, "a new node"),
        (None, None, true, false, "a rebuilt node, or one of an early release"),
        (None, both, true, true, "the file was removed"),
        (file(me), None, true, false, "a single node"),
        (file(me), both, true, false, "the operator has given the others up"),
        (file(both), me, true, true, "one of two voters"),
        (file(Some(&[])), both, true, true, "a broker with bootstrap servers"),
        (file(Some(&[])), None, true, true, "the same after a snapshot"),
        (file(Some(&[])), None, false, false, "it has never reached a controller"),
        (file(Some(&[])), me, true, false, "a single node that once had wrong settings"),
        (file(None), None, true, false, "an earlier release has recovered it"),
    ] {
        let text = text.as_deref().map(str::as_bytes);
        assert_eq!(had_other_voter(text, elected_by, has_records, NodeId(1)), expected, "{why}");
    }
}
