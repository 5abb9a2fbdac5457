//! The producer that one caller's requests share.
//!
//! A producer trusts its metadata for minutes. After a topic has been recreated or has grown, it
//! would send keys to the wrong partitions, so the caller then gets a new producer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ottla_client::admin::TopicDescription;
use ottla_client::{Blocking, Error, Producer};

use crate::limits;

/// A producer that does not block when its last request drops it.
pub struct Shared(pub Producer);

impl Drop for Shared {
    fn drop(&mut self) {
        // Records remain only if their peer has left or the server stops, and none was reported.
        let _unreported = self.0.close(Duration::ZERO).wait();
    }
}

/// The id and the partition count of a topic, if it exists.
type Shape = Option<(String, usize)>;

#[derive(Default)]
pub struct Producers {
    current: RefCell<Option<Rc<Shared>>>,
    /// The topics that `current` has been used for.
    topics: RefCell<BTreeMap<String, Shape>>,
}

impl Producers {
    /// The producer for a topic, as it has just been described.
    pub fn get(
        &self,
        topic: &str,
        description: Option<&TopicDescription>,
        build: impl FnOnce() -> Result<Producer, Error>,
    ) -> Result<Rc<Shared>, Error> {
        let shape = description.map(|it| (it.id.clone(), it.partitions.len()));
        let (mut current, mut topics) = (self.current.borrow_mut(), self.topics.borrow_mut());
        let has_changed = topics.get(topic).is_some_and(|it| *it != shape);
        if has_changed || limits::PRODUCER_TOPICS < topics.len() {
            *current = None;
            topics.clear();
        }
        topics.insert(topic.to_owned(), shape);
        match &*current {
            Some(producer) => Ok(producer.clone()),
            None => Ok(current.insert(Rc::new(Shared(build()?))).clone()),
        }
    }
}
