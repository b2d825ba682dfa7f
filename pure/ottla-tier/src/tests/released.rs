//! Tests that the names which release 0.5.0 has written to a bucket keep their meaning.

use crate::{TierClaim, TierObject};

#[test]
fn a_claim_of_version_1_is_read_and_written() {
    let name = "0000000001-1-00000000000000000005-9VhpfVk3SjSiTi9XlKg-ZA.claim";
    let process = "9VhpfVk3SjSiTi9XlKg-ZA".parse().unwrap();
    let claim = TierClaim { generation: 1, node_id: 1, sequence: 5, process };
    assert_eq!(TierClaim::parse(name), Some(claim));
    assert_eq!(claim.to_string(), name);
}

#[test]
fn the_name_of_an_object_with_a_generation_is_read_and_written() {
    let name = "00000000000000000005-0000000000-00000000000000000003-1798728066542-85-1.tier";
    let object = TierObject {
        offsets: 3..6,
        epoch: 0,
        newest_ms: 1_798_728_066_542,
        bytes: 85,
        generation: 1,
    };
    assert_eq!(object.to_string(), name);
    assert_eq!(TierObject::parse(name), Some(object));
}
