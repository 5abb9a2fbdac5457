//! One broker process: its state machine, its host and its turns.
//!
//! Each turn follows the driver contract (CONTRACT.md): step a random number of events, settle,
//! then perform the effects. The process may crash between any two effects. A broker that has
//! panicked is dropped and never called again.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_broker::{Broker, BrokerCommand, BrokerReply, LOGS};
use ottla_machine::limits::TURN_ROUNDS;
use ottla_machine::{
    Dir, DiskOp, Effect, Effects, Emit, Event, Job, Machine, Note, Now, Op, Output, Spent, StoreOp,
    StoreResult, Switch, Time,
};
use ottla_record::Header;

use crate::client::security::tls::Tls;
use crate::draw::Domain;
use crate::environment::net::SocketEvent;
use crate::environment::node_config::ROOT;
use crate::faults::planted::plant;
use crate::history::Death;
use crate::host::contract::Contract;
use crate::host::driver::DriverHost;
use crate::host::{Host, HostEvent, Outside};
use crate::script::{Arm, Nanos, Script, Trigger};

/// The host that performs the broker's effects.
#[derive(Clone)]
pub(crate) enum ProcessHost {
    Contract(Box<Contract>),
    DriverCore(Box<DriverHost>),
}

impl ProcessHost {
    fn new(arm: Arm, switch: Switch) -> ProcessHost {
        match arm {
            Arm::Contract => ProcessHost::Contract(Box::new(Contract::new(ROOT))),
            Arm::DriverCore => ProcessHost::DriverCore(Box::new(DriverHost::new(switch))),
        }
    }

    fn get_mut(&mut self) -> &mut dyn Host {
        match self {
            ProcessHost::Contract(host) => &mut **host,
            ProcessHost::DriverCore(host) => &mut **host,
        }
    }

    fn get(&self) -> &dyn Host {
        match self {
            ProcessHost::Contract(host) => &**host,
            ProcessHost::DriverCore(host) => &**host,
        }
    }
}

/// The kind of an injected crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The page cache survives.
    #[default]
    Kill,
    /// The page cache is lost.
    PowerCut,
}

impl Crash {
    /// A power loss if `power` is set, and otherwise a kill.
    pub(crate) fn of(power: bool) -> Crash {
        if power { Crash::PowerCut } else { Crash::Kill }
    }
}

impl From<Crash> for Death {
    fn from(crash: Crash) -> Death {
        match crash {
            Crash::Kill => Death::Kill,
            Crash::PowerCut => Death::PowerCut,
        }
    }
}

/// The outcome of a turn.
#[derive(Debug, Default)]
pub(crate) struct TurnOutcome {
    /// The broker's replies to commands.
    pub tells: Vec<BrokerReply>,
    /// Its log messages.
    pub notes: Vec<Note>,
    /// The crash that interrupted the effects.
    pub crashed: Option<Crash>,
    /// The panic message.
    pub panicked: Option<String>,
    /// The jobs to complete later.
    pub jobs: Vec<u64>,
    /// The requests to the object store.
    pub requests: Vec<(Op, StoreOp)>,
    /// The steps of moves between log directories that faults may wait for.
    pub moves: Vec<Trigger>,
    /// If set, the caller must request a shutdown with this timeout.
    pub stops: Option<Nanos>,
    /// Whether the turn did nothing although the broker's deadline is still due.
    pub idle: bool,
}

/// Observes every step of a turn.
pub(crate) trait Watch {
    /// An event is about to be stepped.
    fn event(&mut self, event: &Event<Broker>);
    /// A step has finished. Returns whether the run may continue.
    fn stepped(&mut self, spent: Spent) -> bool;
    /// A settle has finished, so the invariants apply again. Returns whether the run may continue.
    fn settled(&mut self, broker: &Broker, spent: Spent) -> bool;
    /// An effect is about to be performed.
    fn effect(&mut self, effect: &Effect<Broker>);
}

/// A shutdown to request while the process is still opening its logs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StopOpening {
    /// How many more segments it opens first.
    pub files: u32,
    /// Whether to wait until the node serves.
    pub serving: bool,
    /// The shutdown timeout.
    pub patience: Nanos,
}

impl StopOpening {
    /// Whether this effect triggers the shutdown.
    fn is_due(&mut self, effect: &Effect<Broker>) -> bool {
        self.serving &= !matches!(effect, Effect::Reply(BrokerReply::Ready));
        let due = opens_segment(effect) && self.files == 0 && !self.serving;
        self.files -= u32::from(opens_segment(effect) && self.files > 0);
        due
    }
}

/// One broker process.
#[derive(Clone)]
pub(crate) struct Process {
    pub broker: Broker,
    fx: Effects<Broker>,
    host: ProcessHost,
    tls: Tls,
    asks: VecDeque<BrokerCommand>,
    jobs: BTreeMap<u64, (Op, <Broker as Machine>::Job)>,
    /// The results of jobs and of requests to the object store.
    products: VecDeque<(Op, Output<Broker>)>,
    next_job: u64,
    /// The number of turns so far.
    pub turns: u64,
    performed: u64,
    /// When the broker needs a turn without an event. Only turns change it.
    deadline: Option<Time>,
    /// The value of the monotonic clock at the start of the run.
    pub origin: Nanos,
    /// The time at which the next turn is scheduled.
    pub turn_at: Option<Nanos>,
    /// Crashes after this many more effects.
    pub crash_after: Option<(u32, Crash)>,
    /// Whether a power loss follows the end of this process, however it ends.
    pub unplugged: bool,
    /// Shuts down while logs are being opened.
    pub stop_opening: Option<StopOpening>,
    /// Crashes before a sync of records that producers may be waiting for.
    pub crash_syncing: Option<Crash>,
    /// Crashes before removing a segment's file, after this many removals in one partition.
    pub crash_removing: Option<(u32, Crash)>,
    /// Crashes before writing a transaction marker, after this many others.
    pub crash_ending: Option<(u32, Crash)>,
    /// Crashes during the swap of a compacted segment, after this many more renames or removals.
    pub crash_swapping: Option<(u32, Crash)>,
    /// The directory of that swap.
    swapping: Option<Dir>,
    /// The bytes and records that this turn has processed.
    processed: u64,
    /// The removals since `crash_removing` was set, by partition.
    removed: BTreeMap<Dir, u32>,
}

impl Process {
    pub(crate) fn new(arm: Arm, origin: Nanos, script: &Script) -> Process {
        let mut fx = Effects::new();
        plant(&mut fx, script);
        let switch = fx.switch();
        Process {
            broker: Broker::new(),
            fx,
            host: ProcessHost::new(arm, switch),
            tls: Tls::default(),
            asks: VecDeque::new(),
            jobs: BTreeMap::new(),
            products: VecDeque::new(),
            next_job: 0,
            turns: 0,
            performed: 0,
            deadline: None,
            origin,
            turn_at: None,

            crash_after: None,
            unplugged: false,
            stop_opening: None,
            crash_syncing: None,
            crash_removing: None,
            crash_ending: None,
            crash_swapping: None,
            swapping: None,
            processed: 0,
            removed: BTreeMap::new(),
        }
    }

    /// Cancels all pending faults that would end the process, and resumes it if it is paused.
    pub(crate) fn disarm(&mut self) {
        (self.crash_after, self.crash_syncing, self.crash_removing) = (None, None, None);
        (self.crash_ending, self.crash_swapping, self.stop_opening) = (None, None, None);
        (self.unplugged, self.turn_at) = (false, None);
    }

    pub(crate) fn ask(&mut self, ask: BrokerCommand) {
        if let BrokerCommand::Start(start) = &ask {
            self.tls.config = start.security.clone();
        }
        self.asks.push_back(ask);
    }

    pub(crate) fn net(&mut self, tell: SocketEvent, outside: &mut Outside<'_>) {
        self.host.get_mut().net(tell, outside);
    }

    pub(crate) fn happen(&mut self, event: HostEvent, outside: &mut Outside<'_>) {
        self.host.get_mut().happen(event, outside);
    }

    /// Completes a job.
    pub(crate) fn job_done(&mut self, number: u64) {
        if let Some((op, job)) = self.jobs.remove(&number) {
            self.products.push_back((op, Output::Product(job.run())));
        }
    }

    /// Completes a request to the object store.
    pub(crate) fn store_done(&mut self, op: Op, result: StoreResult) {
        self.products
            .push_back((op, Output::Store(Box::new(result))));
    }

    /// When the next turn is due: now if an event is ready, and otherwise at the broker's deadline.
    pub(crate) fn wants_turn(&self, now: Nanos) -> Option<Nanos> {
        let ready = self.host.get().is_ready()
            || self.tls.is_ready()
            || !self.asks.is_empty()
            || !self.products.is_empty();
        if ready {
            return Some(now);
        }
        let deadline = self.deadline?;
        Some(deadline.0.saturating_sub(self.origin).max(now))
    }

    /// The numbers of open operations and connections.
    pub(crate) fn open(&self) -> (usize, usize) {
        self.host.get().open()
    }

    /// Runs one turn.
    pub(crate) fn turn(
        &mut self,
        now: Now,
        outside: &mut Outside<'_>,
        watch: &mut dyn Watch,
    ) -> TurnOutcome {
        let mut turned = TurnOutcome::default();
        self.turns += 1;
        let n = self.turns + (u64::from(outside.life) << 32);
        let most = 1 + outside
            .draw
            .below(Domain::TurnSize, 0, n, outside.weather.turn);
        self.host.get_mut().turn(outside);
        let (mut events, performed) = (0, self.performed);
        self.processed = 0;
        for round in 0..TURN_ROUNDS {
            let before = events;
            while events < most
                && let Some(event) = self.event(outside)
            {
                events += 1;
                watch.event(&event);
                if !self.guarded(&mut turned, |process| {
                    process.broker.step(now, event, &mut process.fx);
                }) {
                    return turned;
                }
                let spent = self.spent();
                if !watch.stepped(spent) {
                    return turned;
                }
            }
            let due = self.deadline.is_some_and(|at| at <= now.mono);
            if events == before && !(round == 0 && due) {
                break;
            }
            let settled = self.guarded(&mut turned, |process| {
                process.broker.settle(now, &mut process.fx);
            });
            if !settled {
                return turned;
            }
            let spent = self.spent();
            if !watch.settled(&self.broker, spent) || !self.perform(&mut turned, outside, watch) {
                return turned;
            }
        }
        self.deadline = self.broker.deadline();
        let due = self.deadline.is_some_and(|at| at <= now.mono);
        let nothing = events == 0 && self.performed == performed && self.processed == 0;
        turned.idle = nothing && due;
        turned
    }

    fn event(&mut self, outside: &mut Outside<'_>) -> Option<Event<Broker>> {
        if let Some(event) = (self.tls.event()).or_else(|| self.host.get_mut().event(outside)) {
            self.tls.on_event(&event);
            return Some(event);
        }
        if let Some((op, product)) = self.products.pop_front() {
            return Some(Event::Done(op, Ok(product)));
        }
        self.asks.pop_front().map(Event::Command)
    }

    /// Calls the broker, and returns false if it panics.
    fn guarded(&mut self, turned: &mut TurnOutcome, act: impl FnOnce(&mut Process)) -> bool {
        match catch_unwind(AssertUnwindSafe(|| act(self))) {
            Ok(()) => true,
            Err(payload) => {
                turned.panicked = Some(crate::oracle::panics::message(&*payload));
                false
            }
        }
    }

    /// The work done since the last call.
    fn spent(&mut self) -> Spent {
        let spent = self.fx.spent();
        self.fx.reset_spent();
        self.processed += spent.bytes + spent.records;
        spent
    }

    /// Performs the emitted effects. Returns false if the process crashes in between.
    fn perform(
        &mut self,
        turned: &mut TurnOutcome,
        outside: &mut Outside<'_>,
        watch: &mut dyn Watch,
    ) -> bool {
        if self.fx.is_empty() {
            return true;
        }
        let effects: Vec<Effect<Broker>> = self.fx.drain().collect();
        for effect in effects {
            turned.crashed = self.crashes_before(&effect);
            if turned.crashed.is_some() {
                return false;
            }
            if let Some(stop) = self.stop_opening.take_if(|stop| stop.is_due(&effect)) {
                turned.stops = Some(stop.patience);
            }
            self.performed += 1;
            watch.effect(&effect);
            self.tls.on_effect(&effect);
            turned.moves.extend(step_of_move(&effect));
            match effect {
                Effect::Reply(tell) => turned.tells.push(tell),
                Effect::Note(note) => turned.notes.push(note),
                Effect::Store(op, what) => turned.requests.push((op, what)),
                Effect::Work(op, job) => {
                    self.next_job += 1;
                    self.jobs.insert(self.next_job, (op, job));
                    turned.jobs.push(self.next_job);
                }
                effect => self.host.get_mut().take(effect, outside),
            }
        }
        true
    }

    /// The crash to inject before this effect, if any.
    fn crashes_before(&mut self, effect: &Effect<Broker>) -> Option<Crash> {
        if let Some(crash) = count_down(&mut self.crash_after) {
            return Some(crash);
        }
        if self.crash_syncing.is_some() && syncs_records(effect) {
            return self.crash_syncing;
        }
        if let (Some((before, crash)), Some(dir)) =
            (self.crash_removing, removed_segment_dir(effect))
        {
            let removed = self.removed.entry(dir).or_insert(0);
            if *removed >= before {
                return Some(crash);
            }
            *removed += 1;
        }
        if self.crash_ending.is_some()
            && ends_transaction(effect)
            && let Some(crash) = count_down(&mut self.crash_ending)
        {
            return Some(crash);
        }
        self.crashes_swapping(effect)
    }

    fn crashes_swapping(&mut self, effect: &Effect<Broker>) -> Option<Crash> {
        self.crash_swapping?;
        let dir = changed_directory(effect)?;
        if self.swapping.is_none() && starts_swap(effect) {
            self.swapping = Some(dir);
        } else if self.swapping == Some(dir) {
            let crash = count_down(&mut self.crash_swapping)?;
            self.crash_swapping = None;
            return Some(crash);
        }
        None
    }

    /// How often each coverage site was reached since the last call.
    pub(crate) fn take_sites(&mut self) -> BTreeMap<&'static str, u64> {
        #[cfg(feature = "planted")]
        return self.fx.take_sites();
        #[cfg(not(feature = "planted"))]
        BTreeMap::new()
    }
}

/// Counts one effect toward a pending crash. Returns the crash if no effects are left.
fn count_down(pending: &mut Option<(u32, Crash)>) -> Option<Crash> {
    let (left, crash) = pending.as_mut()?;
    let due = (*left == 0).then_some(*crash);
    *left = left.saturating_sub(1);
    due
}

/// Whether the effect syncs a segment. The shard does that; a log syncs only its other files.
fn syncs_records(effect: &Effect<Broker>) -> bool {
    matches!(effect, Effect::Disk(op, DiskOp::Sync(file)) if file.part() == LOGS && op.owner.part != LOGS)
}

/// Whether the effect writes a transaction marker.
fn ends_transaction(effect: &Effect<Broker>) -> bool {
    let Effect::Disk(_, DiskOp::Write { bytes, .. }) = effect else {
        return false;
    };
    let ends = |mut batches: &[u8]| {
        while let Ok(header) = Header::parse(batches) {
            if header.is_control() && header.is_transactional() {
                return true;
            }
            batches = batches.get(header.size()..).unwrap_or_default();
        }
        false
    };
    bytes.iter().any(|batches| ends(batches))
}

/// The directory from which the effect removes a segment's file.
fn removed_segment_dir(effect: &Effect<Broker>) -> Option<Dir> {
    let Effect::Disk(_, DiskOp::Remove { dir, name }) = effect else {
        return None;
    };
    let of_segment = [".log", ".index", ".timeindex"];
    let of_segment = of_segment.iter().any(|end| name.as_str().ends_with(end));
    of_segment.then_some(*dir)
}

/// The directory in which the effect renames or removes a file, unless it installs a rebuilt index.
fn changed_directory(effect: &Effect<Broker>) -> Option<Dir> {
    match effect {
        Effect::Disk(_, DiskOp::Remove { dir, .. }) => Some(*dir),
        Effect::Disk(_, DiskOp::Rename { from, .. }) if !from.1.as_str().ends_with(".tmp") => {
            Some(from.0)
        }
        _ => None,
    }
}

/// Whether the effect renames a compacted segment to `.swap`.
fn starts_swap(effect: &Effect<Broker>) -> bool {
    matches!(effect, Effect::Disk(_, DiskOp::Rename { to: (_, name), .. }) if name.as_str().ends_with(".log.swap"))
}

fn step_of_move(effect: &Effect<Broker>) -> Option<Trigger> {
    let (trigger, name) = match effect {
        Effect::Disk(_, DiskOp::MakeDir { name, .. }) => (Trigger::MoveStart, name),
        Effect::Disk(_, DiskOp::Rename { from, .. }) => (Trigger::MoveEnd, &from.1),
        _ => return None,
    };
    name.as_str().ends_with("-future").then_some(trigger)
}

fn opens_segment(effect: &Effect<Broker>) -> bool {
    matches!(effect, Effect::Disk(op, DiskOp::Open { name, .. }) if op.owner.part == LOGS && name.as_str().ends_with(".log"))
}

#[cfg(test)]
impl Process {
    /// Adds an effect to those of the next turn.
    pub(super) fn asks_for(&mut self, effect: Effect<Broker>) {
        self.fx.push(effect);
    }
}
