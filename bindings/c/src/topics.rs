//! Creates and lists topics.

use std::mem::MaybeUninit;

use crate::broker::{OttlaBroker, OttlaSetting, ask, settings, with};
use crate::error::OttlaError;
use crate::list::List;
use crate::pointers::Text;

/// A list of topics, sorted by name.
pub struct OttlaTopics(List<OttlaTopic>);

/// A topic.
#[repr(C)]
pub struct OttlaTopic {
    /// Its name.
    pub name: Text,
    /// Its partitions, indexed by partition number.
    pub partitions: *const OttlaPartition,
    /// The number of partitions.
    pub partitions_len: usize,
}

/// The offsets of a partition.
#[repr(C)]
pub struct OttlaPartition {
    /// The log start offset.
    pub start: i64,
    /// The log end offset.
    pub end: i64,
}

/// Creates a topic.
///
/// `settings`: an array of `settings_len` topic configs. Pass NULL and 0 for none.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_create_topic(
    broker: Option<&OttlaBroker>,
    name: Text,
    partitions: i32,
    settings: *const OttlaSetting,
    settings_len: usize,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let settings = unsafe { self::settings(settings, settings_len) }?;
        Ok(broker.create_topic(name.read("the topic's name")?, partitions, &settings)?)
    })
}

/// Lists all topics except internal ones.
///
/// `topics`: output. Free it with `ottla_topics_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_topics(
    broker: Option<&OttlaBroker>,
    topics: Option<&mut MaybeUninit<Option<Box<OttlaTopics>>>>,
) -> Option<Box<OttlaError>> {
    ask(
        broker,
        topics,
        "the output pointer for the topics",
        |broker| {
            let topics = List::new(broker.topics()?, |topic, memory| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|at| OttlaPartition {
                    start: at.start,
                    end: at.end,
                });
                OttlaTopic {
                    name: memory.text(&topic.name),
                    partitions: memory.array(partitions.collect()),
                    partitions_len: topic.partitions.len(),
                }
            });
            Ok(OttlaTopics(topics))
        },
    )
}

/// Returns the topic at an index, or NULL past the end. The list owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_topics_at(topics: Option<&OttlaTopics>, index: usize) -> *const OttlaTopic {
    List::at(topics.map(|topics| &topics.0), index)
}

/// Frees a list of topics. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_topics_free(topics: Option<Box<OttlaTopics>>) {
    drop(topics);
}
