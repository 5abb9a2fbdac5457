//! Broker sessions in this leader term. They are not stored in the log.
//!
//! - The broker in the controller's own process has no session, because they fail together.

use std::collections::BTreeMap;

use ottla_machine::{NodeId, Offset};

use crate::view::{Deadlines, DecisionContext, Timer};

/// Contacts by broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct BrokerSessions {
    sessions: BTreeMap<NodeId, BrokerSession>,
}

#[derive(Clone, Copy, Debug, Default)]
struct BrokerSession {
    /// How far it has applied the metadata.
    metadata_offset: Option<Offset>,
    /// Until where everybody must have applied it before this broker may stop.
    leaves_at: Option<Offset>,
}

impl BrokerSessions {
    /// It was heard of, or is taken to have been.
    pub(crate) fn touch(
        &mut self,
        node: NodeId,
        ctx: &DecisionContext<'_>,
        timers: &mut Deadlines,
    ) {
        self.sessions.entry(node).or_default();
        if !ctx.is_own(node) {
            let session = ctx.view.statics.integer("broker.session.timeout.ms");
            let deadline = ctx.now.mono.after_ms(session);
            timers.push((Timer::Session(node), Some(deadline)));
        }
    }

    /// It has applied the metadata to here.
    pub(crate) fn applied(&mut self, node: NodeId, to: Offset) {
        self.sessions.entry(node).or_default().metadata_offset = Some(to);
    }

    /// It is not expected to be heard of.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.sessions.remove(&node);
    }

    /// Whether it is expected to be heard of.
    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.sessions.contains_key(&node)
    }

    /// It wants to stop, and may once everybody has applied `to`.
    pub(crate) fn leaves(&mut self, node: NodeId, to: Offset) {
        self.sessions.entry(node).or_default().leaves_at = Some(to);
    }

    /// What everybody must have applied before it may stop. After a change of the controller nobody remembers, so all
    /// that is `known` now counts, and is remembered.
    pub(crate) fn leaves_at(&mut self, node: NodeId, known: Offset) -> Offset {
        let session = self.sessions.entry(node).or_default();
        *session.leaves_at.get_or_insert(known)
    }

    /// Whether all of these have applied the metadata to `to`.
    pub(crate) fn have_applied(&self, nodes: impl IntoIterator<Item = NodeId>, to: Offset) -> bool {
        nodes.into_iter().all(|node| {
            let session = self.sessions.get(&node);
            session
                .and_then(|session| session.metadata_offset)
                .is_some_and(|applied| applied >= to)
        })
    }
}
