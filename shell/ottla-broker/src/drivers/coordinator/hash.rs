//! Maps a group to a partition of the offsets topic, by the same rule as Kafka.

/// Java's `String.hashCode`, without its sign, modulo the number of partitions.
pub(crate) fn partition_of(group: &str, partitions: usize) -> i32 {
    let hash =
        group.encode_utf16().fold(0_i32, |h, unit| h.wrapping_mul(31).wrapping_add(unit.into()));
    // Kafka uses 0 for the smallest `int`, because Java cannot negate it.
    let hash = hash.checked_abs().unwrap_or(0);
    let partitions = i32::try_from(partitions).unwrap_or(i32::MAX).max(1);
    hash % partitions
}

#[cfg(test)]
mod tests {
    use super::partition_of;

    /// Goal: groups get the same partitions as in Kafka. The expected hashes come from Java.
    #[test]
    fn groups_get_the_same_partitions_as_in_kafka() {
        // "g1".hashCode() == 3242, "consumer" == -567770122, "Größe" == 69047018
        assert_eq!(partition_of("g1", 50), 3242 % 50);
        assert_eq!(partition_of("consumer", 50), 567_770_122 % 50);
        assert_eq!(partition_of("", 50), 0);
        // Its hash is the smallest `int`.
        assert_eq!(partition_of("polygenelubricants", 50), 0);
        assert_eq!(partition_of("g1", 0), 0);
    }
}
