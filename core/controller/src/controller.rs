//! The controller's state: metadata log replay and request dispatch.

use std::convert::Infallible;

use bytes::Bytes;
use ottla_machine::{
    Cause, Decision, Emit, Entry, LeaderEpoch, NoJob, Now, Offset, Release, Replicated, plant,
};
use ottla_metadata::levels::METADATA_VERSION;
use ottla_metadata::{Image, ImageBuilder, ReplayError};
use ottla_protocol::ErrorCode;

use crate::draft::Draft;
use crate::sessions::Sessions;
use crate::soft::ControllerSoftState;
use crate::view::{At, ControllerView, Deadlines, Timer};
use crate::{
    Request, Response, allocate_producer_ids, alter_configs, alter_partition,
    alter_partition_reassignments, assign_replicas_to_dirs, balance, bootstrap, broker_heartbeat,
    create_partitions, create_topics, delete_topics, elect_leaders, fail_directories, limits,
    register_broker, register_controller, unregister_broker, update_features,
};

/// The metadata to the tail of its log, and the decisions about it.
#[derive(Clone, Debug, Default)]
pub struct Controller {
    fold: ImageBuilder,
    /// Where the next append will be (C5).
    next: Offset,
    unfit: Option<ReplayError>,
}

impl Controller {
    /// A controller of an empty log.
    pub fn new() -> Controller {
        Controller::default()
    }

    /// Creates a controller from already replayed committed records.
    pub fn from_committed(fold: ImageBuilder) -> Controller {
        let next = fold.image().offset.plus(1);
        Controller {
            fold,
            next,
            unfit: None,
        }
    }

    /// The metadata to the tail: not all of it need be committed.
    pub fn image(&self) -> &Image {
        self.fold.image()
    }

    /// The first inconsistent record of the log. Such a log must not be used, and no decision is
    /// made on it.
    pub fn unfit(&self) -> Option<&ReplayError> {
        self.unfit.as_ref()
    }

    fn is_ready(&self) -> bool {
        self.unfit.is_none()
            && !self.fold.in_transaction()
            && self.image().feature(METADATA_VERSION) > 0
    }

    fn answer(
        &self,
        draft: &mut Draft,
        soft: &mut ControllerSoftState,
        at: &At<'_>,
        request: Request,
        timers: &mut Deadlines,
    ) -> Response {
        match request {
            Request::Bootstrap { records } => {
                let open = self.fold.in_transaction();
                Response::Bootstrap(bootstrap::decide(draft, at, open, records))
            }
            _ if !self.is_ready() => Response::Refused((
                ErrorCode::NotController,
                "the controller has not begun yet".to_owned(),
            )),
            Request::RegisterController(node) => {
                Response::RegisterController(register_controller::decide(draft, &node))
            }
            Request::RegisterBroker(broker) => {
                let epoch = register_broker::decide(draft, soft, at, &broker, timers);
                Response::RegisterBroker(epoch)
            }
            Request::BrokerHeartbeat(beat) => {
                let answer = broker_heartbeat::decide(draft, soft, at, &beat, timers);
                Response::BrokerHeartbeat(answer)
            }
            request if request.is_administrators() => self.change(draft, soft, at, request),
            Request::FailDirectories {
                broker,
                epoch,
                dirs,
            } => {
                let failed = fail_directories::decide(draft, at, broker, epoch, &dirs);
                Response::FailDirectories(failed)
            }
            Request::AssignReplicasToDirs {
                broker,
                epoch,
                partitions,
            } => {
                let placed = assign_replicas_to_dirs::decide(draft, at, broker, epoch, &partitions);
                Response::AssignReplicasToDirs(placed)
            }
            Request::AlterPartition {
                broker,
                epoch,
                partitions,
            } => {
                let altered = alter_partition::decide(draft, at, broker, epoch, partitions);
                Response::AlterPartition(altered)
            }
            Request::AllocateProducerIds { broker, epoch } => {
                let leased = allocate_producer_ids::decide(draft, at, broker, epoch);
                Response::AllocateProducerIds(leased)
            }
            other => unreachable!("{other:?} is an administrator's"),
        }
    }

    /// What administrators change. What they only want validated is decided like the real thing, on a draft that nobody appends.
    fn change(
        &self,
        draft: &mut Draft,
        soft: &mut ControllerSoftState,
        at: &At<'_>,
        request: Request,
    ) -> Response {
        let mut only = Draft::new(&self.fold, self.next);
        let validate_only = request.validate_only();
        let draft = if validate_only { &mut only } else { draft };
        match request {
            Request::CreateTopics { topics, .. } => {
                let mut results = create_topics::decide(draft, soft, at, topics);
                let created = results.iter_mut().filter_map(|(_, it)| it.as_mut().ok());
                for created in created.filter(|_| validate_only) {
                    created.id = ottla_protocol::Uuid::ZERO;
                }
                Response::CreateTopics(results)
            }
            Request::DeleteTopics { topics } => {
                Response::DeleteTopics(delete_topics::decide(draft, topics))
            }
            Request::CreatePartitions { topics, .. } => {
                let results = create_partitions::decide(draft, soft, at, &topics);
                Response::CreatePartitions(results)
            }
            Request::AlterConfigs { resources, .. } => {
                let results = alter_configs::decide(draft, at, &resources);
                results.map_or_else(Response::Refused, Response::AlterConfigs)
            }
            Request::ElectLeaders {
                election,
                partitions,
            } => {
                let elected = elect_leaders::decide(draft, at, election, partitions);
                Response::ElectLeaders(elected)
            }
            Request::AlterPartitionReassignments {
                partitions,
                factor_may_change,
            } => {
                let moved = alter_partition_reassignments::decide(
                    draft,
                    at,
                    &partitions,
                    factor_may_change,
                );
                Response::AlterPartitionReassignments(moved)
            }
            Request::UnregisterBroker(node) => {
                Response::UnregisterBroker(unregister_broker::decide(draft, soft, at, node))
            }
            Request::UpdateFeatures {
                updates,
                kraft_version,
                quorum,
                ..
            } => {
                let updated = update_features::decide(draft, at, &updates, kraft_version, &quorum);
                Response::UpdateFeatures(updated)
            }
            other => unreachable!("{other:?} is a node's"),
        }
    }
}

impl Replicated for Controller {
    type Request = Request;
    type Response = Response;
    type Record = Bytes;
    type View = ControllerView;
    type Soft = ControllerSoftState;
    type Call = Infallible;
    type Timer = Timer;
    type Job = NoJob;

    fn begin(&self, now: Now, view: &ControllerView) -> (ControllerSoftState, Deadlines) {
        // Each leader term draws from a stream of its own: the log has grown since the last one began.
        let rng = view.rng.child(self.next.0 as u64);
        let mut sessions = Sessions::default();
        let mut deadlines = Vec::new();
        // Whoever was here yesterday is taken to be here still, until its session says otherwise.
        for broker in self.image().brokers().filter(|it| !it.fenced) {
            plant!(view.switch, "new-controller-expects-nobody" => break);
            sessions.touch(broker.id, &At { now, view }, &mut deadlines);
        }
        let mut soft = ControllerSoftState {
            rng,
            sessions,
            balances: false,
        };
        if self.image().brokers().any(|broker| broker.id != view.node) {
            balance::begin(&mut soft, &At { now, view }, &mut deadlines);
        }
        (soft, deadlines)
    }

    fn decide(
        &self,
        soft: &mut ControllerSoftState,
        now: Now,
        view: &ControllerView,
        cause: Cause<Controller>,
        _: &mut impl Emit,
    ) -> Decision<Controller> {
        let mut decision = Decision::default();
        let at = At { now, view };
        let mut draft = Draft::new(&self.fold, self.next);
        // The first request may end a transaction, or be one.
        let most = match cause {
            Cause::Request(_, Request::Bootstrap { .. }) => usize::MAX,
            _ => limits::BATCH_BYTES.of(view.switch),
        };
        match cause {
            Cause::Request(ticket, request) => {
                let response = self.answer(&mut draft, soft, &at, request, &mut decision.timers);
                decision
                    .replies
                    .push((ticket, response, Release::WithRecords));
            }
            Cause::Expired(Timer::Session(node)) => {
                if self.is_ready() {
                    broker_heartbeat::expire(&mut draft, soft, &at, node);
                }
            }
            Cause::Expired(Timer::Elect(election)) => {
                if self.is_ready() {
                    balance::decide(&mut draft, &at, election, &mut decision.timers);
                }
            }
            Cause::Returned(never) => match never {},
            Cause::Computed(never) => match never {},
            Cause::ViewChanged => {}
        }
        (decision.records, decision.atomic) = draft.into_append(most);
        decision
    }

    fn replay(&mut self, offset: Offset, entry: Entry<&Bytes>) {
        if self.unfit.is_some() {
            return;
        }
        let applied = match entry {
            Entry::Record { record, .. } => self.fold.apply(offset, LeaderEpoch::NONE, record),
            Entry::Marker { .. } => Err(ReplayError {
                offset,
                why: "it ends a transaction of a producer".to_owned(),
            }),
        };
        self.unfit = applied.err();
        self.next = offset.plus(1);
    }

    fn skipped(&mut self, end: Offset) {
        self.next = end;
    }

    fn committed(&self, _: &mut ControllerSoftState, _: Offset, _: &mut Vec<Infallible>) {}
}
