//! Black-box tests: commands are the only input of the shard.
#![allow(clippy::unwrap_used)] // A failed unwrap fails the test.
#![allow(clippy::disallowed_macros)] // Tests may print.

mod assignors;
mod compactions;
mod consumer_groups;
mod consumer_schedules;
mod deletes;
mod failed_writes;
mod joins;
mod leaves;
mod known_bugs;
mod limits;
mod migrations;
mod offsets;
mod open_offsets;
mod rebuilds;
mod records;
mod schedules;
mod seeds;
mod share_groups;
mod share_state;
mod statics;
mod streams_groups;
mod streams_known_bugs;
mod streams_schedules;
mod streams_world;
mod syncs;
mod transaction_schedules;
mod transactions;
mod world;
