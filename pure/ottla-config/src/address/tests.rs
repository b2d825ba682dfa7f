//! Tests of parsing the addresses of other nodes.

use super::{HostPort, VoterAddress};
use crate::value::ConfigValue;

#[test]
fn addresses_survive_a_round_trip() {
    for text in ["kafka-1:9093", "10.0.0.1:1", "[::1]:9093", "[fe80::1%eth0]:65535"] {
        assert_eq!(HostPort::parse(text).unwrap().to_string(), text);
        let voter = format!("7@{text}");
        assert_eq!(VoterAddress::parse(&voter).unwrap().to_string(), voter);
    }
}

#[test]
fn invalid_addresses_are_rejected() {
    let bad = ["", "kafka", "kafka:", ":9093", "kafka:0", "kafka:65536", "::1:9093", "[::1:9093"];
    for text in bad {
        assert_eq!(HostPort::parse(text), None, "{text}");
    }
    for text in ["kafka:9093", "x@kafka:9093", "-1@kafka:9093", "1@kafka", "@kafka:9093"] {
        assert_eq!(VoterAddress::parse(text), None, "{text}");
    }
}

#[test]
fn errors_name_the_invalid_element() {
    let rejected = |text: &str| Vec::<VoterAddress>::from_text(text).unwrap_err();
    assert!(rejected("1@a:9093,b:9093").starts_with("b:9093 is not id@host:port"));
    assert!(rejected("1@0.0.0.0:9093").starts_with("1@0.0.0.0:9093 is a wildcard address"));
    let rejected = |text: &str| Vec::<HostPort>::from_text(text).unwrap_err();
    assert!(rejected("a:9093,b").starts_with("b is not host:port"));
    assert!(rejected("[::]:9093").starts_with("[::]:9093 is a wildcard address"));
    let read = Vec::<VoterAddress>::from_text(" 1@a:1 , 2@b:2 ").unwrap();
    assert_eq!(read.len(), 2);
    assert_eq!(Vec::<VoterAddress>::from_text(""), Ok(Vec::new()));
}
