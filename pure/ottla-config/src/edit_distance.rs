//! Suggests the key that a user probably meant.

/// The most similar of `names`, if the difference is small enough for a typing error.
pub(crate) fn nearest<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let length = word.chars().count();
    let allowed = 1 + length / 6;
    names
        .filter(|name| name.chars().count().abs_diff(length) <= allowed)
        .map(|name| (strsim::osa_distance(word, name), name))
        .filter(|(distance, _)| *distance <= allowed)
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = ["log.dir", "log.dirs", "listeners"];
        assert_eq!(nearest("log.dis", names.into_iter()), Some("log.dir"));
        assert_eq!(nearest("listener", names.into_iter()), Some("listeners"));
        assert_eq!(nearest("advertised", names.into_iter()), None);
        // Swapping two adjacent letters counts as one error, and a short word may have only one.
        assert_eq!(nearest("akcs", ["acks"].into_iter()), Some("acks"));
    }
}
