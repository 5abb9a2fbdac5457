//! The shard's interface to each kind of coordinator: its topic, record encoding and responses.

use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator as group;
use ottla_coordinator::{share, transaction};
use ottla_machine::{LeaderEpoch, NoJob, Offset, Replicated, Rng, Switch};
use ottla_metadata::Image;
use ottla_metadata::config::StaticConfig;
use ottla_protocol::{DecodeError, EncodeError, ErrorCode};

use crate::Answer;

/// The inputs at the start of a coordinator's leader term.
pub(crate) struct TermStart<'a> {
    pub image: Arc<Image>,
    pub statics: &'a StaticConfig,
    pub rng: Rng,
    pub switch: Switch,
    pub epoch: LeaderEpoch,
}

/// Work that a coordinator hands to its host.
#[derive(Clone, Debug)]
pub(crate) enum CoordinatorCall {
    /// Writes the markers of a decided transaction.
    Markers(transaction::Markers),
    /// Sends a group coordinator's requests to the share coordinators.
    ShareState(share::StateCall),
    /// Deletes the records of the coordinator's own log below this offset.
    Prune(Offset),
}

/// A record of a coordinator's log: a key, and a value or `None` for a tombstone.
pub(crate) trait LogRecord: Sized {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError>;
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError>;
}

/// Replicated state that lives in the partitions of an internal topic.
pub(crate) trait CoordinatorKind:
    Clone + Replicated<Soft: Clone, Response: Clone, View: Clone, Record: LogRecord, Job = NoJob>
{
    /// Builds the read-only inputs of a leader term.
    fn view(term: TermStart<'_>) -> Self::View;
    /// Replaces the image in a view.
    fn set_image(view: &mut Self::View, image: Arc<Image>);
    /// Wraps a response for the shard's owner.
    fn answer(response: Self::Response) -> Answer;
    /// The response for an error.
    fn error_response(error: ErrorCode) -> Answer;
    /// Wraps a call for the host.
    fn call(call: Self::Call) -> CoordinatorCall;
}

impl LogRecord for group::Record {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        group::Record::decode(key, value)
    }

    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        group::Record::encode(self)
    }
}

impl LogRecord for transaction::Record {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        transaction::Record::decode(key, value)
    }

    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        transaction::Record::encode(self)
    }
}

impl LogRecord for share::Record {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        share::Record::decode(key, value)
    }

    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        share::Record::encode(self)
    }
}

impl CoordinatorKind for group::Groups {
    fn view(term: TermStart<'_>) -> group::GroupView {
        group::GroupView {
            image: term.image,
            settings: Arc::new(group::GroupCoordinatorConfig::new(term.statics)),
            rng: term.rng,
            switch: term.switch,
        }
    }

    fn set_image(view: &mut group::GroupView, image: Arc<Image>) {
        view.image = image;
    }

    fn answer(response: group::Response) -> Answer {
        Answer::Group(response)
    }

    fn error_response(error: ErrorCode) -> Answer {
        Answer::Group(group::Response::Refused(error))
    }

    fn call(call: share::StateCall) -> CoordinatorCall {
        CoordinatorCall::ShareState(call)
    }
}

impl CoordinatorKind for transaction::Transactions {
    fn view(term: TermStart<'_>) -> transaction::TransactionView {
        transaction::TransactionView {
            image: term.image,
            settings: Arc::new(transaction::TransactionCoordinatorConfig::new(term.statics)),
            epoch: term.epoch,
            switch: term.switch,
        }
    }

    fn set_image(view: &mut transaction::TransactionView, image: Arc<Image>) {
        view.image = image;
    }

    fn answer(response: transaction::Response) -> Answer {
        Answer::Transaction(response)
    }

    fn error_response(error: ErrorCode) -> Answer {
        Answer::Transaction(transaction::Response::Refused(error))
    }

    fn call(markers: transaction::Markers) -> CoordinatorCall {
        CoordinatorCall::Markers(markers)
    }
}

impl CoordinatorKind for share::ShareStates {
    fn view(term: TermStart<'_>) -> share::ShareView {
        share::ShareView {
            image: term.image,
            settings: share::ShareCoordinatorConfig::new(term.statics),
            switch: term.switch,
        }
    }

    fn set_image(view: &mut share::ShareView, image: Arc<Image>) {
        view.image = image;
    }

    fn answer(response: share::Response) -> Answer {
        Answer::ShareState(response)
    }

    fn error_response(error: ErrorCode) -> Answer {
        Answer::ShareState(share::Response::Refused(error, None))
    }

    fn call(share::Prune(before): share::Prune) -> CoordinatorCall {
        CoordinatorCall::Prune(before)
    }
}
