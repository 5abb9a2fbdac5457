//! Upgrades `kraft.version`, the only feature that the quorum owns. The controller validates the
//! entire request first, then the quorum writes the voters. The response is sent once they are
//! committed.

use ottla_controller::{ApiError, FeatureChange, Request, Response, refusal};
use ottla_machine::{Emit, Now, Offset, Ticket};
use ottla_protocol::ErrorCode;
use ottla_replicated::AppendRejection;

use super::{MetadataNode, MetadataNodeEvent};

const FEATURE: &str = "kraft.version";

/// An upgrade that a request waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Upgrade {
    /// The controller is validating the request.
    Validating(Ticket),
    /// The voters were appended at this offset.
    Appended(Ticket, Offset),
}

impl Upgrade {
    fn ticket(self) -> Ticket {
        match self {
            Upgrade::Validating(ticket) | Upgrade::Appended(ticket, _) => ticket,
        }
    }
}

impl MetadataNode {
    /// Checks a `kraft.version` upgrade with the quorum before the controller sees the request.
    pub(super) fn validate_upgrade(
        &mut self,
        ticket: Ticket,
        request: &mut Request,
    ) -> Result<(), ApiError> {
        let Request::UpdateFeatures {
            updates,
            kraft_version,
            validate_only,
            ..
        } = request
        else {
            return Ok(());
        };
        *kraft_version = self.quorum.kraft_version();
        let raises = updates.iter().any(|it| {
            let raised = it.level == ottla_quorum::KRAFT_VERSION && it.level > *kraft_version;
            it.name == FEATURE && raised && it.change == FeatureChange::Upgrade
        });
        if !raises {
            return Ok(());
        }
        if self.upgrade.is_some() {
            let why = "A kraft.version upgrade is already in progress; retry later.";
            return Err((ErrorCode::RequestTimedOut, why.to_owned()));
        }
        self.quorum.upgraded().map_err(refused)?;
        if !*validate_only {
            self.upgrade = Some(Upgrade::Validating(ticket));
        }
        Ok(())
    }

    /// Intercepts the controller's response to an upgrade, which must also wait for the quorum.
    pub(super) fn upgrade_first(
        &mut self,
        now: Now,
        ticket: Ticket,
        response: Response,
        fx: &mut impl Emit,
    ) -> Option<Response> {
        let is_upgrade = self.upgrade.is_some_and(|it| it.ticket() == ticket);
        if !is_upgrade {
            return Some(response);
        }
        self.upgrade = None;
        if !matches!(response, Response::UpdateFeatures(Ok(()))) {
            return Some(response);
        }
        match self.quorum.upgrade(now, fx) {
            Ok(offset) => {
                self.upgrade = Some(Upgrade::Appended(ticket, offset));
                None
            }
            Err(why) => Some(Response::UpdateFeatures(Err(refused(why)))),
        }
    }

    /// Responds to the upgrade once its records are committed.
    pub(super) fn complete_upgrade(&mut self) {
        let committed = self.quorum.high_watermark();
        if let Some(Upgrade::Appended(ticket, at)) = self.upgrade
            && at < committed
        {
            self.upgrade = None;
            let response = Response::UpdateFeatures(Ok(()));
            self.outbox
                .push_back(MetadataNodeEvent::Response(ticket, response));
        }
    }

    /// Fails the upgrade because this node is no longer the controller. The retry learns the
    /// outcome from the next one.
    pub(super) fn forget_upgrade(&mut self) {
        if let Some(Upgrade::Appended(ticket, _)) = self.upgrade.take() {
            let response = Response::Refused(refusal(AppendRejection::NotLeader));
            self.outbox
                .push_back(MetadataNodeEvent::Response(ticket, response));
        }
    }
}

fn refused(why: String) -> ApiError {
    let level = ottla_quorum::KRAFT_VERSION;
    let text = format!(
        "The update failed for all features since the following feature had an error: Invalid \
         update version {level} for feature {FEATURE}. {why}"
    );
    (ErrorCode::InvalidUpdateVersion, text)
}
