//! Finds the topics that match a pattern, for a consumer whose coordinator does not: in a classic
//! group, or without a group. It lists all topics every `metadata.max.age.ms`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{CollectBTree, Time, quoted};
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use regex_lite::Regex;

use crate::backoff::Backoff;
use crate::cluster::{Call, Lane, Response};
use crate::context::Context;
use crate::error::Error;
use crate::limits::ERROR_BACKOFF_MS;
use crate::offsets::check_topic;

#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// The request in flight.
    pub(super) call: Option<u64>,
    due_at: Time,
    backoff: Backoff,
}

/// Compiles a pattern that has to match a whole name.
pub(super) fn compile(pattern: &str) -> Result<Regex, Error> {
    // Alone, `a)|(b` is invalid, but it would balance the parentheses around it.
    let whole = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    whole
        .map_err(|why| Error::invalid(format!("{} is not a valid pattern: {why}", quoted(pattern))))
}

impl Discovery {
    /// Lists the topics in the next turn, for a new pattern.
    pub(super) fn restart(&mut self) {
        self.due_at = Time::ZERO;
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) {
        if self.call.is_none()
            && cx.is_due(self.due_at)
            && let Some(node) = cx.cluster.any_broker()
        {
            let request = MetadataRequest {
                topics: None,
                allow_auto_topic_creation: false,
                ..MetadataRequest::default()
            };
            let call = Call::new(request, cx.config.request_timeout_ms);
            self.call = Some(cx.cluster.network.call(node, Lane::Coordinator, call));
        }
    }

    /// Returns the matching topics, or `None` if the request will be repeated.
    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        pattern: &str,
        response: &Response,
    ) -> Result<Option<BTreeSet<Arc<str>>>, Error> {
        self.due_at = cx.now.after_ms(ERROR_BACKOFF_MS);
        let pattern = compile(pattern)?;
        let topics = match response.decode(MetadataResponse::decode) {
            // Kafka lists no brokers and no topics while it starts or stops.
            Ok(metadata) if metadata.brokers.is_empty() => return Ok(None),
            Ok(metadata) => metadata.topics,
            Err(error) => {
                cx.cluster.avoid(response.node);
                cx.back_off(&mut self.backoff, error);
                self.due_at = self.backoff.until;
                return Ok(None);
            }
        };
        self.backoff.reset();
        self.due_at = cx.now.after_ms(cx.config.metadata_max_age_ms);
        let names = topics.iter().filter(|it| !it.is_internal);
        let names = names.filter_map(|it| it.name.as_deref());
        let matches = names.filter(|it| check_topic(it).is_ok() && pattern.is_match(it));
        Ok(Some(matches.map(Arc::from).collect_btree()))
    }
}
