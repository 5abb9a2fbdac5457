//! The brokers of a new cluster register one after another. A topic that is created in between
//! would acknowledge its first records from one disk.
//!
//! If the controller's file lists three controllers, it expects three brokers. It then holds back
//! the requests that leave the replication factor to it, until the third broker has registered or
//! no new one has for [`limits::FORMING_MS`]. A cluster may have fewer brokers than controllers, so
//! the requests then succeed, and their topics grow later.

use ottla_machine::{Ticket, Time};
use ottla_metadata::Image;
use ottla_metadata::config::DEFAULT_REPLICAS;

use crate::choices::Origin;
use crate::view::{Deadlines, DecisionContext, Timer};
use crate::{Request, limits, replication_defaults};

/// The requests that wait for more brokers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forming {
    /// Requests wait until this time.
    until: Time,
    held: Vec<(Ticket, Request)>,
}

impl Forming {
    /// Notes the first registration of a broker, which `image` includes.
    pub(crate) fn on_new_broker(
        &mut self,
        image: &Image,
        ctx: &DecisionContext<'_>,
        timers: &mut Deadlines,
    ) {
        let listed = |setting| ctx.view.statics.list(setting).len();
        let controllers =
            listed("controller.quorum.voters").max(listed("controller.quorum.bootstrap.servers"));
        let is_forming =
            DEFAULT_REPLICAS <= controllers && image.brokers().count() < DEFAULT_REPLICAS;
        let wait_ms = if is_forming { limits::FORMING_MS } else { 0 };
        self.until = ctx.now.mono.after_ms(wait_ms);
        if !self.held.is_empty() {
            timers.push((Timer::Forming, Some(self.until)));
        }
    }

    /// Whether the request has to wait.
    pub(crate) fn delays(&self, ctx: &DecisionContext<'_>, request: &Request) -> bool {
        let Request::CreateTopics { topics, .. } = request else {
            return false;
        };
        let origin = |topic| replication_defaults::origin(&ctx.view.statics, topic);
        ctx.now.mono < self.until
            && self.held.len() < limits::HELD_CREATIONS
            && topics.iter().any(|it| origin(it) == Origin::Automatic)
    }

    /// Keeps a request until [`Timer::Forming`] expires.
    pub(crate) fn hold(&mut self, ticket: Ticket, request: Request, timers: &mut Deadlines) {
        self.held.push((ticket, request));
        timers.push((Timer::Forming, Some(self.until)));
    }

    /// Takes the oldest request. Each is a decision of its own, so that it fits in a batch.
    pub(crate) fn release(&mut self, timers: &mut Deadlines) -> Option<(Ticket, Request)> {
        if 1 < self.held.len() {
            timers.push((Timer::Forming, Some(self.until)));
        }
        (!self.held.is_empty()).then(|| self.held.remove(0))
    }

    /// The tickets of the waiting requests.
    pub(crate) fn tickets(&self) -> Vec<Ticket> {
        self.held.iter().map(|(ticket, _)| *ticket).collect()
    }
}
