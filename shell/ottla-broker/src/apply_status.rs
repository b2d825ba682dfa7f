//! How far the program that runs this node has come with `ottla.apply.file`.

use std::collections::BTreeSet;

use ottla_client::NewTopic;
use ottla_protocol::Str;
use ottla_trees::CollectTree;
use parking_lot::Mutex;

#[derive(Default)]
pub struct ApplyStatus {
    /// The declared topics, until the first attempt has ended.
    awaited_topics: Mutex<Option<BTreeSet<Str>>>,
    waiting_topics: Mutex<Vec<NewTopic>>,
    differences: Mutex<Vec<String>>,
    extras: Mutex<Vec<String>>,
}

impl ApplyStatus {
    /// Until [`Self::report`], the node is not ready, and does not auto-create these topics. A client that waits for the port would
    /// otherwise create them first, with the default settings.
    pub fn begin(&self, topics: Vec<NewTopic>) {
        *self.awaited_topics.lock() =
            Some(topics.iter().map(|topic| topic.name.clone()).collect_set());
        self.set_waiting_topics(topics);
    }

    /// Sets the differences between the files and the cluster.
    pub fn report(&self, differences: Vec<String>) {
        *self.differences.lock() = differences;
        *self.awaited_topics.lock() = None;
    }

    /// Sets what the declared topics, queues and users have beyond the files. A node never removes that.
    pub fn report_extras(&self, extras: Vec<String>) {
        *self.extras.lock() = extras;
    }

    pub(crate) fn extras(&self) -> Vec<String> {
        self.extras.lock().clone()
    }

    /// Names the declared topics that the node could not create yet. It may never succeed, so a client can still auto-create one. It then
    /// gets the default number of replicas, but its declared partitions and settings, which cannot be corrected without harm.
    pub fn set_waiting_topics(&self, topics: Vec<NewTopic>) {
        *self.waiting_topics.lock() = topics;
    }

    pub(crate) fn waiting_topic(&self, name: &Str) -> Option<NewTopic> {
        self.waiting_topics.lock().iter().find(|topic| topic.name == *name).cloned()
    }

    /// A sentence with the first difference.
    pub fn summary(&self) -> Option<String> {
        let differences = self.differences.lock();
        let (first, others) = differences.split_first()?;
        let more =
            if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
        Some(format!("the cluster differs from its declaration: {first}{more}"))
    }

    pub(crate) fn differences(&self) -> Vec<String> {
        self.differences.lock().clone()
    }

    pub(crate) fn is_applying(&self) -> bool {
        self.awaited_topics.lock().is_some()
    }

    pub(crate) fn awaits(&self, topic: &Str) -> bool {
        self.awaited_topics.lock().as_ref().is_some_and(|topics| topics.contains(topic))
    }
}
