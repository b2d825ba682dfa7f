//! Decision tables. The first row whose condition is true gives the verdict, and its label is shown to the operator as the reason.

/// A row for the cases `C`, with a verdict `V`.
#[derive(Debug)]
pub struct TableRow<C, V> {
    pub label: &'static str,
    pub holds: fn(&C) -> bool,
    pub verdict: V,
}

pub(crate) const fn row<C, V>(
    label: &'static str,
    holds: fn(&C) -> bool,
    verdict: V,
) -> TableRow<C, V> {
    TableRow { label, holds, verdict }
}

pub(crate) fn decide<'a, C, V>(table: &'a [TableRow<C, V>], case: &C) -> &'a TableRow<C, V> {
    table.iter().find(|row| (row.holds)(case)).expect("the last row of a table always holds")
}

/// Calls `check` with the verdict for each combination of `N` facts. Fails if some row never applies.
#[cfg(test)]
pub(crate) fn walk<const N: usize, C, V>(
    table: &[TableRow<C, V>],
    case: impl Fn([bool; N]) -> C,
    check: impl Fn(&C, &V),
) {
    let mut unused: Vec<_> = table.iter().map(|row| row.label).collect();
    for bits in 0..1_u32 << N {
        let case = case(std::array::from_fn(|at| bits >> at & 1 == 1));
        let row = decide(table, &case);
        check(&case, &row.verdict);
        unused.retain(|label| *label != row.label);
    }
    assert_eq!(unused, [""; 0]);
}
