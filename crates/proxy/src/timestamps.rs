//! Finds the topics on which the broker replaces a record's timestamp. The Kafka client does not
//! return the new one.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Instant;

use ottla_client::admin::{DescribeConfigs, Resource};
use ottla_web::Caller;

use crate::limits;

/// One caller's recent lookups, with the newest first.
#[derive(Default)]
pub struct Timestamps(RefCell<VecDeque<(Instant, String, bool)>>);

impl Timestamps {
    /// Whether the topic is known to use `LogAppendTime`.
    pub async fn are_replaced(&self, caller: &Caller, topic: &str) -> bool {
        if let Some(known) = self.cached(topic) {
            return known;
        }
        let resource = Resource::Topic(topic.to_owned());
        let configs = async { caller.admin()?.run(DescribeConfigs { resource }).await }.await;
        // The record is written, so a caller without DescribeConfigs must still get its report.
        let are_replaced = configs.unwrap_or_default().iter().any(|it| {
            it.name == "message.timestamp.type" && it.value.as_deref() == Some("LogAppendTime")
        });
        let mut recent = self.0.borrow_mut();
        recent.push_front((Instant::now(), topic.to_owned(), are_replaced));
        recent.truncate(limits::TIMESTAMP_TYPES);
        are_replaced
    }

    fn cached(&self, topic: &str) -> Option<bool> {
        let recent = self.0.borrow();
        let found = recent.iter().find(|it| it.1 == topic)?;
        (found.0.elapsed() < limits::TIMESTAMP_TYPE_AGE).then_some(found.2)
    }
}
