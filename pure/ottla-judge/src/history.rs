//! The history of a test run: all events that its clients saw.

use crate::event::{Event, What};
use crate::names::{Name, NameTable};

/// Events in the order in which they were added. [`crate::judge`] sorts them by time.
#[derive(Debug, Clone, Default)]
pub struct History {
    pub(crate) names: NameTable,
    pub(crate) events: Vec<Event<Name>>,
}

impl History {
    pub fn push(&mut self, event: &Event<&str>) {
        let names = &mut self.names;
        let who = names.name(event.who);
        let what = event.what.map(|text| names.name(text));
        self.events.push(Event { t: event.t, who, what });
    }

    /// Number of events.
    pub fn len(&self) -> usize {
        self.events.len()
    }

    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// The events in their current order.
    pub fn events(&self) -> impl Iterator<Item = Event<&str>> {
        self.events.iter().map(|event| {
            let what = event.what.map(|name| self.names.text(name));
            Event { t: event.t, who: self.names.text(event.who), what }
        })
    }

    /// Number of events for which `is` returns true.
    pub fn count(&self, is: impl Fn(&What<Name>) -> bool) -> usize {
        self.events.iter().filter(|event| is(&event.what)).count()
    }

    /// Sorts by time. Events of the same time keep their order.
    pub(crate) fn sort(&mut self) {
        self.events.sort_by_key(|event| event.t);
    }
}
