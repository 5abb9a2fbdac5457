//! The shard's interface to each kind of coordinator: its topic, record encoding and responses.

use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator as group;
use ottla_coordinator::transaction;
use ottla_machine::{LeaderEpoch, NoJob, Replicated, Rng, Switch};
use ottla_metadata::Image;
use ottla_metadata::config::StaticConfig;
use ottla_protocol::{DecodeError, EncodeError, ErrorCode};

use crate::{Answer, PartitionCall};

/// What a leader term of a coordinator begins with.
pub(crate) struct Begin<'a> {
    pub image: Arc<Image>,
    pub statics: &'a StaticConfig,
    pub rng: Rng,
    pub switch: Switch,
    pub epoch: LeaderEpoch,
}

/// A record of a coordinator's log: key and value, `None` for the end of its key.
pub(crate) trait Stored: Sized {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError>;
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError>;
}

/// Replicated state that lives in the partitions of an internal topic.
pub(crate) trait Tenant:
    Clone + Replicated<Soft: Clone, Response: Clone, View: Clone, Record: Stored, Job = NoJob>
{
    /// What it looks at in a leader term.
    fn view(begin: Begin<'_>) -> Self::View;
    /// The metadata is this now.
    fn look(view: &mut Self::View, image: Arc<Image>);
    /// What whoever has asked is told.
    fn answer(response: Self::Response) -> Answer;
    /// That there is no answer.
    fn refusal(error: ErrorCode) -> Answer;
    /// What is to be done elsewhere.
    fn call(call: Self::Call) -> PartitionCall;
}

impl Stored for group::Record {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        group::Record::decode(key, value)
    }

    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        group::Record::encode(self)
    }
}

impl Stored for transaction::Record {
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        transaction::Record::decode(key, value)
    }

    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        transaction::Record::encode(self)
    }
}

impl Tenant for group::Groups {
    fn view(begin: Begin<'_>) -> group::GroupView {
        group::GroupView {
            image: begin.image,
            settings: Arc::new(group::GroupCoordinatorConfig::new(begin.statics)),
            rng: begin.rng,
            switch: begin.switch,
        }
    }

    fn look(view: &mut group::GroupView, image: Arc<Image>) {
        view.image = image;
    }

    fn answer(response: group::Response) -> Answer {
        Answer::Group(response)
    }

    fn refusal(error: ErrorCode) -> Answer {
        Answer::Group(group::Response::Refused(error))
    }

    fn call(never: Self::Call) -> PartitionCall {
        match never {}
    }
}

impl Tenant for transaction::Transactions {
    fn view(begin: Begin<'_>) -> transaction::TransactionView {
        transaction::TransactionView {
            image: begin.image,
            settings: Arc::new(transaction::TransactionCoordinatorConfig::new(
                begin.statics,
            )),
            epoch: begin.epoch,
            switch: begin.switch,
        }
    }

    fn look(view: &mut transaction::TransactionView, image: Arc<Image>) {
        view.image = image;
    }

    fn answer(response: transaction::Response) -> Answer {
        Answer::Transaction(response)
    }

    fn refusal(error: ErrorCode) -> Answer {
        Answer::Transaction(transaction::Response::Refused(error))
    }

    fn call(markers: transaction::Markers) -> PartitionCall {
        PartitionCall::WriteMarkers(markers)
    }
}
