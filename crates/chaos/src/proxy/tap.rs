//! What the proxy's thread and the run's thread share: the history, and the fault in waiting.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use ottla_protocol::{ErrorCode, Uuid};
use tokio::sync::{oneshot, watch};

use crate::history::{History, Process, ProcessId, What};
use crate::plan::{Api, Fault, Moment, Point};

/// What the proxy does to all processes, while a fault lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Block {
    None,
    /// Produce requests wait.
    Stall,
    Reject(Api, ErrorCode),
    /// All requests and responses wait, as in a network partition.
    Unreachable,
}

/// What becomes of a request or response that was held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Pass,
    /// The connection closes.
    Drop,
    Reject(ErrorCode),
}

/// The request at which a fault was aimed. Its connection waits until this is released or dropped.
pub struct Caught {
    pub process: ProcessId,
    pub node: i32,
    release: oneshot::Sender<Release>,
}

impl Caught {
    pub fn release(self, how: Release) {
        // No connection waits after `Moment::LaterMs`.
        let _ = self.release.send(how);
    }
}

/// A fault that waits for its request.
struct Trap {
    point: Point,
    moment: Moment,
    /// The matching requests that still have to come.
    remaining: usize,
    /// A service may poll a dependency, so only requests that follow new input count.
    awaits_input: bool,
    caught: mpsc::Sender<Caught>,
}

#[derive(Default)]
pub struct State {
    pub history: History,
    /// From the Metadata responses, for requests that name a topic only by its id.
    pub(super) topic_names: BTreeMap<Uuid, String>,
    /// Increases whenever the service may have changed its output.
    pub changes: u64,
    /// Why the proxy cannot go on.
    pub failure: Option<String>,
    /// The dependency whose requests all fail.
    pub failing: Option<String>,
    trap: Option<Trap>,
}

pub struct Tap {
    inputs: Vec<String>,
    started: Instant,
    state: Mutex<State>,
    /// Also notifies the connections when a process has ended.
    pub(super) block: watch::Sender<Block>,
}

impl Tap {
    pub fn new(inputs: &[String]) -> Tap {
        Tap {
            inputs: inputs.to_vec(),
            started: Instant::now(),
            state: Mutex::default(),
            block: watch::Sender::new(Block::None),
        }
    }

    pub(super) fn is_input(&self, topic: &str) -> bool {
        self.inputs.iter().any(|it| it == topic)
    }

    /// The point of a Fetch or a commit for this topic.
    pub(super) fn point(&self, api: Api, topic: &str) -> Point {
        match self.is_input(topic) {
            true => api.into(),
            false => api.of(topic),
        }
    }

    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn block(&self) -> Block {
        *self.block.borrow()
    }

    pub fn set_block(&self, block: Block) {
        self.block.send_replace(block);
    }

    /// Waits for the fault's request from now on, and delivers it through the channel.
    pub fn arm(&self, fault: &Fault) -> mpsc::Receiver<Caught> {
        let (caught, receiver) = mpsc::channel();
        let is_call = fault.point.api == Api::Dependency;
        self.state().trap = Some(Trap {
            awaits_input: is_call && fault.trigger.is_none() && !self.inputs.is_empty(),
            point: fault.point.clone(),
            moment: fault.moment,
            remaining: fault.nth,
            caught,
        });
        receiver
    }

    pub fn disarm(&self) {
        self.state().trap = None;
    }

    pub fn add_process(&self, process: Process) -> ProcessId {
        let processes = &mut self.state().history.processes;
        processes.push(process);
        processes.len() - 1
    }

    /// Records the end of a process. Its requests that are still held never reach a broker.
    pub fn end_process(&self, process: ProcessId, how: String) {
        let now = self.now();
        let mut state = self.state();
        state.history.processes[process].ended = Some(now);
        state.history.add(now, process, What::Ended(how));
        drop(state);
        self.block.send_modify(|_| {});
    }

    pub(super) fn has_ended(&self, process: ProcessId) -> bool {
        self.state().history.processes[process].ended.is_some()
    }

    /// Counts a request at these points. If the fault is aimed at it, returns the run's decision.
    pub(super) fn catch(
        &self,
        points: &[Point],
        moment: Moment,
        process: ProcessId,
        node: i32,
    ) -> Option<oneshot::Receiver<Release>> {
        let mut state = self.state();
        state.history.points.extend(points.iter().cloned());
        let has_ended = state.history.processes[process].ended.is_some();
        let trap = state.trap.as_mut()?;
        trap.awaits_input &= !points.contains(&Api::Fetch.into());
        let is_moment = std::mem::discriminant(&trap.moment) == std::mem::discriminant(&moment);
        if has_ended || trap.awaits_input || !is_moment || !points.contains(&trap.point) {
            return None;
        }
        trap.remaining -= 1;
        let trap = state.trap.take_if(|it| it.remaining == 0)?;
        let (release, released) = oneshot::channel();
        let caught = Caught {
            process,
            node,
            release,
        };
        trap.caught.send(caught).ok().map(|()| released)
    }

    /// Waits for the run, if its fault is aimed at this moment of this request.
    pub(super) async fn hold(
        &self,
        points: &[Point],
        moment: Moment,
        process: ProcessId,
        node: i32,
    ) -> Release {
        match self.catch(points, moment, process, node) {
            Some(released) => released.await.unwrap_or(Release::Drop),
            None => Release::Pass,
        }
    }
}
