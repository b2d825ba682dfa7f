//! No client gets a response that a correct broker never sends, such as OUT_OF_ORDER_SEQUENCE_NUMBER for a producer that kept
//! the order. A node never refuses to start on its own disk.

use crate::history::{ClientHistory, FinalState};

pub(super) fn check(history: &ClientHistory, _ending: &FinalState) -> Vec<String> {
    history.unexpected.clone()
}
