//! This broker's lifecycle in the cluster: registration, unfencing and controlled shutdown. The
//! inputs are controller responses and the request to leave. The outputs are controller requests,
//! and a [`Move`] when a response changes the state.
//!
//! | state | event | next |
//! |---|---|---|
//! | Loading | `begin`: there is a controller | Beginning (`RegisterController`, `RegisterBroker`) |
//! | Beginning | the controller cannot be reached, or changes | Loading, retried after a backoff |
//! | Beginning | all granted and committed: the broker epoch is known | Waking (a heartbeat) |
//! | Beginning | the same, on a node that is not a broker | Serving (which needs no heartbeats) |
//! | Waking | no longer fenced | Serving (periodic heartbeats, unless it is alone) |
//! | Waking, Serving | the controller does not know it | Loading: it registers again |
//! | Serving | `leave` | Leaving (a heartbeat that requests shutdown) |
//! | any before | `leave` | Left |
//! | Leaving | it may stop, or the controller does not know it | Left |

use ottla_controller::{
    Heartbeat, HeartbeatReply, READABLE_FEATURES, Registration, Request, Response,
};
use ottla_machine::{NodeId, Now, Offset, Time};
use ottla_metadata::{ControllerNode, Endpoint, FeatureRange};
use ottla_protocol::{ErrorCode, Uuid};

use super::MetadataNodeSettings;
use crate::config::ListenerAddress;

/// How long a heartbeat that has no news waits, milliseconds.
const BEAT_MS: i64 = 100;
/// How long another attempt waits when the controller has not answered, milliseconds.
const AGAIN_MS: i64 = 200;
/// How long a broker that wants to stop looks for a controller, milliseconds.
const ALONE_MS: i64 = 2_000;

/// What came of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// Nothing yet.
    Stay,
    /// The next heartbeat goes now.
    Beat,
    /// Registered and unfenced.
    Serving,
    /// It leads nothing any more and is fenced.
    Left,
    /// It has to wait, and the operator should know why.
    Waits(String),
    /// The controller does not want it, in a sentence.
    Refused(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Life {
    Loading,
    Beginning,
    Waking,
    Serving,
    Leaving,
    Left,
}

/// One broker as a member of its cluster.
#[derive(Clone, Debug)]
pub(super) struct Membership {
    node: NodeId,
    incarnation: Uuid,
    life: Life,
    broker_epoch: i64,
    /// When the controller is spoken to again: the last answer did not say yet what this broker waits for, or its session has to be kept.
    beat_at: Option<Time>,
    /// Since when there is no controller that would let it stop.
    alone_since: Option<Time>,
    /// Whether it serves clients; else it is a controller alone.
    is_broker: bool,
    /// How often a broker of several is heard of, milliseconds; `None`: it is alone with its own controller.
    keeps_session: Option<i64>,
    /// The high watermark that the last heartbeat told.
    beat_told: Offset,
    /// The operator knows that another broker has this number.
    waits: bool,
}

impl Membership {
    /// A broker that nobody knows yet.
    pub(super) fn new(node: NodeId, incarnation: Uuid, is_broker: bool) -> Membership {
        Membership {
            node,
            incarnation,
            is_broker,
            life: Life::Loading,
            broker_epoch: -1,
            beat_at: None,
            keeps_session: None,
            alone_since: None,
            beat_told: Offset(-1),
            waits: false,
        }
    }

    /// The epoch under which it is registered; -1 before.
    pub(super) fn broker_epoch(&self) -> i64 {
        self.broker_epoch
    }

    /// Whether it has been unfenced: before, nobody is served by what the metadata says.
    pub(super) fn has_served(&self) -> bool {
        !matches!(self.life, Life::Loading | Life::Beginning | Life::Waking)
    }

    /// Whether it concerns nobody any more.
    pub(super) fn has_left(&self) -> bool {
        self.life == Life::Left
    }

    /// When the next heartbeat is due.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.beat_at
    }

    /// The controller waits to hear what this broker has applied. Whether it is told.
    pub(super) fn has_news(&mut self) -> bool {
        let tells = self.life == Life::Serving && self.keeps_session.is_some() && self.is_broker;
        if tells {
            self.beat_at = Some(Time::ZERO);
        }
        tells
    }

    /// There is a controller, or another one: what it is asked, in this order.
    pub(super) fn begin(
        &mut self,
        now: Now,
        settings: &MetadataNodeSettings,
        keeps_session: Option<i64>,
    ) -> Vec<Request> {
        self.keeps_session = keeps_session;
        self.beat_at = None;
        match self.life {
            Life::Loading | Life::Beginning => {
                self.life = Life::Beginning;
                let controller = settings
                    .quorum
                    .controller
                    .then(|| self.controller_node(settings));
                let controller = controller.map(Request::RegisterController);
                let broker = self.is_broker.then(|| self.registration(settings));
                let broker = broker.map(Request::RegisterBroker);
                controller.into_iter().chain(broker).collect()
            }
            _ if !self.is_broker => Vec::new(),
            // It knows this broker from the log, and hears of it before the session ends.
            Life::Waking | Life::Serving | Life::Leaving => {
                self.beat_at = Some(now.mono);
                Vec::new()
            }
            Life::Left => Vec::new(),
        }
    }

    /// Whether it has yet to register: `begin` is called again when it is due.
    pub(super) fn is_unknown(&self) -> bool {
        self.life == Life::Loading
    }

    /// The controller has not answered: it is asked once more, or another one. Who wants to stop does not wait for ever: the others are stopping, too.
    pub(super) fn on_silence(&mut self, now: Now) -> Move {
        match self.life {
            Life::Left => return Move::Stay,
            Life::Leaving => {
                let since = *self.alone_since.get_or_insert(now.mono);
                if since.after_ms(ALONE_MS) <= now.mono {
                    self.life = Life::Left;
                    return Move::Left;
                }
            }
            Life::Beginning => self.life = Life::Loading,
            Life::Loading | Life::Waking | Life::Serving => {}
        }
        self.beat_at = Some(now.mono.after_ms(AGAIN_MS));
        Move::Stay
    }

    /// This broker wants to stop.
    pub(super) fn leave(&mut self) -> Move {
        if self.life == Life::Serving && self.is_broker {
            self.life = Life::Leaving;
            Move::Beat
        } else {
            self.life = Life::Left;
            Move::Left
        }
    }

    /// The heartbeat that goes now, when so much metadata is committed here.
    pub(super) fn beat(&mut self, high_watermark: Offset) -> Request {
        self.beat_at = None;
        self.beat_told = high_watermark;
        Request::BrokerHeartbeat(Heartbeat {
            broker: self.node,
            epoch: self.broker_epoch,
            metadata_offset: high_watermark.plus(-1),
            want_fence: false,
            want_shutdown: self.life == Life::Leaving,
        })
    }

    /// The controller has answered what this broker asked.
    pub(super) fn on_response(
        &mut self,
        now: Now,
        response: Response,
        high_watermark: Offset,
    ) -> Move {
        match (self.life, response) {
            // It was stopped before it served; what it had asked for concerns nobody any more.
            (Life::Left, _) => Move::Stay,
            (Life::Beginning, Response::RegisterController(Ok(()))) if !self.is_broker => {
                self.life = Life::Serving;
                Move::Serving
            }
            (
                Life::Beginning,
                Response::Bootstrap(Ok(_)) | Response::RegisterController(Ok(())),
            ) => Move::Stay,
            (Life::Beginning, Response::RegisterBroker(Ok(epoch))) => {
                self.broker_epoch = epoch;
                self.life = Life::Waking;
                Move::Beat
            }
            (_, Response::AssignReplicasToDirs(_) | Response::FailDirectories(_)) => Move::Stay,
            (_, Response::BrokerHeartbeat(Ok(answer))) => self.on_beat(now, answer, high_watermark),
            (_, response) => self.on_refused(now, response),
        }
    }

    fn on_beat(&mut self, now: Now, answer: HeartbeatReply, high_watermark: Offset) -> Move {
        self.alone_since = None;
        match self.life {
            Life::Waking if !answer.fenced => {
                self.life = Life::Serving;
                self.beat_at = self.keeps_session.map(|ms| now.mono.after_ms(ms));
                Move::Serving
            }
            Life::Leaving if answer.should_shut_down => {
                self.life = Life::Left;
                Move::Left
            }
            Life::Waking | Life::Leaving => {
                // News is told at once; asking the same again waits.
                let wait_ms = if high_watermark > self.beat_told {
                    0
                } else {
                    BEAT_MS
                };
                self.beat_at = Some(now.mono.after_ms(wait_ms));
                Move::Stay
            }
            Life::Serving => {
                let interval = self.keeps_session.map(|ms| now.mono.after_ms(ms));
                self.beat_at = interval;
                Move::Stay
            }
            _ => Move::Stay,
        }
    }

    /// The controller says no. What may pass is asked again: another node becomes the controller, and another node's controller ends the session of an
    /// earlier life. What may not is a sentence for whoever has started this node.
    fn on_refused(&mut self, now: Now, response: Response) -> Move {
        let (Response::Refused((code, why))
        | Response::Bootstrap(Err((code, why)))
        | Response::RegisterController(Err((code, why)))
        | Response::RegisterBroker(Err((code, why)))
        | Response::BrokerHeartbeat(Err((code, why)))) = response
        else {
            // A late answer, to what it had asked before it began anew.
            return Move::Stay;
        };
        match code {
            ErrorCode::NotController => return self.on_silence(now),
            _ if self.keeps_session.is_none() => return Move::Refused(why),
            // Apache Kafka's controller lets the session of a broker run out that has stopped, too.
            ErrorCode::DuplicateBrokerRegistration if !self.waits => {
                self.waits = true;
                self.on_silence(now);
                return Move::Waits(format!(
                    "broker {} is still registered by another process; waiting for that session to expire \
                     (broker.session.timeout.ms). This is normal after a quick restart. If the wait does not end, \
                     check whether another running node has the same node.id",
                    self.node
                ));
            }
            ErrorCode::DuplicateBrokerRegistration
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownServerError => return self.on_silence(now),
            // Nobody counts on it any more: it was unregistered while it ran, or another process has its number.
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered
                if self.life == Life::Leaving =>
            {
                self.life = Life::Left;
                return Move::Left;
            }
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => {
                self.life = Life::Loading;
                self.beat_at = Some(now.mono);
            }
            _ => return Move::Refused(why),
        }
        Move::Stay
    }

    fn controller_node(&self, settings: &MetadataNodeSettings) -> ControllerNode {
        let at = &settings.controller_endpoint;
        ControllerNode {
            id: self.node,
            incarnation: self.incarnation,
            endpoints: vec![Endpoint {
                name: at.name.clone(),
                host: at.host.clone(),
                port: at.port,
                security_protocol: 0,
            }],
            features: features(),
        }
    }

    fn registration(&self, settings: &MetadataNodeSettings) -> Registration {
        let booted = &settings.booted;
        let endpoint = |at: &ListenerAddress| Endpoint {
            name: at.name.clone(),
            host: at.host.clone(),
            port: at.port,
            security_protocol: 0,
        };
        Registration {
            id: self.node,
            incarnation: self.incarnation,
            endpoints: settings.listeners.iter().map(endpoint).collect(),
            features: features(),
            rack: settings
                .statics
                .configured("broker.rack")
                .map(str::to_owned),
            dirs: booted.directories().collect(),
            previous_epoch: booted.stopped_epoch.unwrap_or(-1),
        }
    }
}

/// What this node can read, said to whoever asks what the cluster could be finalized at.
fn features() -> Vec<FeatureRange> {
    READABLE_FEATURES
        .iter()
        .map(|(name, min, max)| FeatureRange {
            name: (*name).to_owned(),
            min: *min,
            max: *max,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_machine::WallMs;

    #[test]
    fn who_was_unregistered_registers_anew_unless_it_wants_to_stop() {
        let now = Now {
            mono: Time(1_000_000_000),
            wall: WallMs(0),
        };
        let unknown = || {
            let why = (ErrorCode::BrokerIdNotRegistered, String::new());
            Response::BrokerHeartbeat(Err(why))
        };
        let mut serving = Membership::new(NodeId(3), Uuid([3; 16]), true);
        (serving.life, serving.keeps_session) = (Life::Serving, Some(2_000));
        let mut leaving = serving.clone();
        assert_eq!(leaving.leave(), Move::Beat);
        assert_eq!(serving.on_response(now, unknown(), Offset(9)), Move::Stay);
        assert!(serving.is_unknown());
        assert_eq!(leaving.on_response(now, unknown(), Offset(9)), Move::Left);
        assert!(leaving.has_left());
    }
}
