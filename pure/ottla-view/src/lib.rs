//! An in-memory table (a "view") with the last record of each key of a compacted topic, like a KTable of Kafka Streams. Start
//! reading at the module `view`. ADR 61 has the reasons.
//!
//! A module uses only modules that stand before it in this file.

mod entry;

mod changelog;

mod key_index;

mod newest;

mod selection;

mod view;

mod listing;

mod namesakes;

mod cursor;

mod subscriptions;

pub use cursor::{ChangeCursor, CursorExpired};
pub use entry::{Entry, NewRecord};
pub use newest::{KeyState, NewestRecord};
pub use selection::{KeyPosition, KeySelection};
pub use subscriptions::SelectionIndex;
pub use view::KeyView;
