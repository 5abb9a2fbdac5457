//! This node's own requests to the local or remote controller, and the routing of their responses.

use ottla_controller::{Request, Response, refusal};
use ottla_machine::{Cause, Emit, Endpoint, Now, Ticket, Time};
use ottla_replicated::AppendRejection;

use super::{MetadataNode, MetadataNodeEvent};
use crate::peers::PeerCall;

/// The ticket number of this node's own requests, which no client request uses. Each controller
/// gets its own generation, so responses from an earlier one are ignored.
const OWN: u32 = u32::MAX;

/// The ticket slots, by the purpose of the request.
const MEMBERSHIP: u32 = 0;
pub(super) const ALTERING: u32 = 1;
/// The response is ignored.
pub(super) const NOTHING: u32 = 2;

impl MetadataNode {
    /// The address of the active controller, if it is another node.
    pub(crate) fn elsewhere(&self) -> Option<&Endpoint> {
        self.elsewhere.as_ref()
    }

    fn own(&self, about: u32) -> Ticket {
        Ticket {
            request: OWN,
            generation: self.controllers,
            slot: about,
        }
    }

    pub(super) fn ask(&mut self, now: Now, request: Request, fx: &mut impl Emit) {
        self.ask_about(now, MEMBERSHIP, request, fx);
    }

    pub(super) fn ask_about(&mut self, now: Now, about: u32, request: Request, fx: &mut impl Emit) {
        let own = self.own(about);
        match &self.elsewhere {
            Some(at) => {
                let call = PeerCall::Controller(own, request);
                self.tells
                    .push_back(MetadataNodeEvent::Ask(at.clone(), call));
            }
            None if self.runtime.leads() => {
                self.decide(now, Cause::Request(own, request), fx);
            }
            // There is no active controller.
            None if about == ALTERING => self.on_altered(now, None, fx),
            None => self.on_silence(now, fx),
        }
    }

    /// Handles the remote controller's response, or `None` if the request failed.
    pub(crate) fn on_controller(
        &mut self,
        now: Now,
        ticket: Ticket,
        response: Option<Response>,
        fx: &mut impl Emit,
    ) {
        self.due = Some(Time::ZERO);
        match response {
            Some(response) => self.on_replies(now, vec![(ticket, response)], fx),
            None if ticket.request != OWN => {
                let refused = Response::Refused(refusal(AppendRejection::NotLeader));
                self.on_replies(now, vec![(ticket, refused)], fx);
            }
            None if ticket == self.own(ALTERING) => self.on_altered(now, None, fx),
            None if ticket == self.own(MEMBERSHIP) => self.on_silence(now, fx),
            None => {}
        }
    }

    pub(super) fn on_replies(
        &mut self,
        now: Now,
        replies: Vec<(Ticket, Response)>,
        fx: &mut impl Emit,
    ) {
        for (ticket, response) in replies {
            if ticket.request == OWN {
                if ticket == self.own(ALTERING) {
                    self.on_altered(now, Some(response), fx);
                    continue;
                }
                if ticket != self.own(MEMBERSHIP) {
                    continue;
                }
                let committed = self.quorum.high_watermark();
                let moved = self.membership.on_response(now, response, committed);
                self.on_move(now, moved, fx);
            } else if let Some(response) = self.upgrade_first(now, ticket, response, fx) {
                self.tells
                    .push_back(MetadataNodeEvent::Answer(ticket, response));
            }
        }
    }
}
