//! Tests of the history checker, with correct histories and with anomalies injected into them.

mod generate;
mod lines;
mod planted;
