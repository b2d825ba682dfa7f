//! The rules about replicas and racks that the controller, the balancer and the commands share.

use std::collections::BTreeSet;

/// The replicas that a partition has once its reassignment has ended. Their number is its replication factor. The list of
/// replicas is longer during a move, because it has both the old and the new ones.
pub fn intended_replicas<'a>(
    replicas: &'a [i32],
    removing: &'a [i32],
) -> impl Iterator<Item = i32> + Clone + 'a {
    replicas.iter().copied().filter(|id| !removing.contains(id))
}

/// Numbers the racks of these brokers from 0, in the order of their names.
///
/// A broker without `broker.rack` may be anywhere, so it gets a rack of its own. If such brokers counted as one rack, the first
/// broker that gets a rack name would receive a replica of every partition. If no broker has a rack name, all are in rack 0.
pub fn rack_numbers(names: &[Option<&str>]) -> Vec<usize> {
    let named = Vec::from_iter(BTreeSet::from_iter(names.iter().flatten().copied()));
    if named.is_empty() {
        return vec![0; names.len()];
    }
    let mut unnamed = named.len()..;
    let number = |name: &Option<&str>| match name {
        Some(name) => named.partition_point(|other| other < name),
        None => unnamed.next().unwrap_or(usize::MAX),
    };
    names.iter().map(number).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_without_a_rack_share_none() {
        assert_eq!(rack_numbers(&[None, Some("b"), None, Some("a"), Some("b")]), [2, 1, 3, 0, 1]);
        assert_eq!(rack_numbers(&[None, None]), [0, 0]);
    }
}
