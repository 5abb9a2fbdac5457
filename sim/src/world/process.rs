//! One life of the broker: the machine, what it stands on, and its turns.
//!
//! L1: a turn is stepped, settled and performed as a driver does (CONTRACT.md, Turns); how many events a turn steps is drawn.
//! L2: a life may end between any two effects of a turn.
//! L3: what panics is dropped and never touched again.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_broker::{Broker, BrokerCommand, BrokerReply, LOGS};
use ottla_machine::limits::TURN_ROUNDS;
use ottla_machine::{
    Dir, DiskOp, Effect, Effects, Emit, Event, Job, Machine, Note, Now, Op, Output, Spent, Switch,
    Time,
};
use ottla_record::Header;

use crate::draw::Domain;
use crate::history::Death;
use crate::host::contract::Contract;
use crate::host::driver::DriverHost;
use crate::host::{Host, HostEvent, Outside};
use crate::net::NodeTell;
use crate::node_config::ROOT;
use crate::planted::plant;
use crate::script::{Arm, Nanos, Script};

/// What the broker stands on.
#[derive(Clone)]
pub(crate) enum Ground {
    Contract(Box<Contract>),
    DriverCore(Box<DriverHost>),
}

impl Ground {
    fn new(arm: Arm, switch: Switch) -> Ground {
        match arm {
            Arm::Contract => Ground::Contract(Box::new(Contract::new(ROOT))),
            Arm::DriverCore => Ground::DriverCore(Box::new(DriverHost::new(ROOT, switch))),
        }
    }

    pub(crate) fn host(&mut self) -> &mut dyn Host {
        match self {
            Ground::Contract(host) => &mut **host,
            Ground::DriverCore(host) => &mut **host,
        }
    }

    fn look(&self) -> &dyn Host {
        match self {
            Ground::Contract(host) => &**host,
            Ground::DriverCore(host) => &**host,
        }
    }
}

/// How a life ends that is made to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The page cache stays.
    Kill,
    /// The page cache goes.
    PowerCut,
}

impl Crash {
    /// With or without the power.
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

/// What a turn came to.
#[derive(Debug, Default)]
pub(crate) struct Turned {
    /// What the broker told.
    pub tells: Vec<BrokerReply>,
    /// What it said to the operator.
    pub notes: Vec<Note>,
    /// The life ended after an effect: L2.
    pub crashed: Option<Crash>,
    /// What the machine said when it panicked.
    pub panicked: Option<String>,
    /// Jobs to be done later.
    pub jobs: Vec<u64>,
    /// It is to be asked to stop, with this patience.
    pub stops: Option<Nanos>,
    /// Nothing came in, nothing was asked for, and the broker wants another turn at once.
    pub idle: bool,
}

/// Who watches every step.
pub(crate) trait Watch {
    /// An event is about to be stepped.
    fn event(&mut self, event: &Event<Broker>);
    /// A step is done. Answers whether the run may go on.
    fn stepped(&mut self, spent: Spent) -> bool;
    /// A settle is done: what was touched since the last one is in order again. Answers whether the run may go on.
    fn settled(&mut self, broker: &Broker, spent: Spent) -> bool;
    /// An effect is about to be performed.
    fn effect(&mut self, effect: &Effect<Broker>);
}

/// When a life is asked to stop that still opens what the one before has left.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StopOpening {
    /// After so many further segments of topics.
    pub files: u32,
    /// Not before it serves.
    pub serving: bool,
    /// How long it may take.
    pub patience: Nanos,
}

impl StopOpening {
    /// Whether it is time, with this effect.
    fn is_due(&mut self, effect: &Effect<Broker>) -> bool {
        self.serving &= !matches!(effect, Effect::Reply(BrokerReply::Ready));
        let due = opens_segment(effect) && self.files == 0 && !self.serving;
        self.files -= u32::from(opens_segment(effect) && self.files > 0);
        due
    }
}

/// One life of the broker.
#[derive(Clone)]
pub(crate) struct Process {
    pub broker: Broker,
    fx: Effects<Broker>,
    ground: Ground,
    asks: VecDeque<BrokerCommand>,
    jobs: BTreeMap<u64, (Op, <Broker as Machine>::Job)>,
    products: VecDeque<(Op, <<Broker as Machine>::Job as Job>::Product)>,
    next_job: u64,
    /// The number of turns so far.
    pub turns: u64,
    performed: u64,
    /// When the broker wants a turn without an event. Only turns change it.
    deadline: Option<Time>,
    /// The monotonic clock when the run began.
    pub origin: Nanos,
    /// When the next turn is due on the agenda.
    pub turn_at: Option<Nanos>,
    /// The life ends after so many further effects.
    pub crash_after: Option<(u32, Crash)>,
    /// The power goes when this life has ended, however it does.
    pub unplugged: bool,
    /// It is asked to stop before it has opened everything.
    pub stop_opening: Option<StopOpening>,
    /// The life ends when records that producers may wait for are about to be synced.
    pub crash_syncing: Option<Crash>,
    /// The life ends when it is about to remove a file of a segment, after so many others of that partition.
    pub crash_removing: Option<(u32, Crash)>,
    /// The life ends when it is about to write a transaction's marker, after so many others.
    pub crash_ending: Option<(u32, Crash)>,
    /// The life ends when a compacted segment takes the place of others, after so many further changes of names in that directory.
    pub crash_swapping: Option<(u32, Crash)>,
    /// Where that is.
    swapping: Option<Dir>,
    /// Bytes and records that were looked at in this turn.
    looked_at: u64,
    /// How many it has removed since that was wanted, by partition.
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
            ground: Ground::new(arm, switch),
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
            looked_at: 0,
            removed: BTreeMap::new(),
        }
    }

    /// Cancels every fault that waits for a chance to end the process, and ends a pause.
    pub(crate) fn disarm(&mut self) {
        (self.crash_after, self.crash_syncing, self.crash_removing) = (None, None, None);
        (self.crash_ending, self.crash_swapping, self.stop_opening) = (None, None, None);
        (self.unplugged, self.turn_at) = (false, None);
    }

    pub(crate) fn ask(&mut self, ask: BrokerCommand) {
        self.asks.push_back(ask);
    }

    pub(crate) fn net(&mut self, tell: NodeTell, outside: &mut Outside<'_>) {
        self.ground.host().net(tell, outside);
    }

    pub(crate) fn happen(&mut self, event: HostEvent, outside: &mut Outside<'_>) {
        self.ground.host().happen(event, outside);
    }

    /// A job is done.
    pub(crate) fn job_done(&mut self, number: u64) {
        if let Some((op, job)) = self.jobs.remove(&number) {
            self.products.push_back((op, job.run()));
        }
    }

    /// When the next turn is wanted: now when something is ready, else at the broker's deadline.
    pub(crate) fn wants_turn(&self, now: Nanos) -> Option<Nanos> {
        let ready =
            self.ground.look().is_ready() || !self.asks.is_empty() || !self.products.is_empty();
        if ready {
            return Some(now);
        }
        let deadline = self.deadline?;
        Some(deadline.0.saturating_sub(self.origin).max(now))
    }

    /// Operations and connections that are open.
    pub(crate) fn open(&self) -> (usize, usize) {
        self.ground.look().open()
    }

    /// L1.
    pub(crate) fn turn(
        &mut self,
        now: Now,
        outside: &mut Outside<'_>,
        watch: &mut dyn Watch,
    ) -> Turned {
        let mut turned = Turned::default();
        self.turns += 1;
        let n = self.turns + (u64::from(outside.life) << 32);
        let most = 1 + outside
            .draw
            .below(Domain::TurnSize, 0, n, outside.weather.turn);
        self.ground.host().turn(outside);
        let (mut events, performed) = (0, self.performed);
        self.looked_at = 0;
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
        let nothing = events == 0 && self.performed == performed && self.looked_at == 0;
        turned.idle = nothing && due;
        turned
    }

    fn event(&mut self, outside: &mut Outside<'_>) -> Option<Event<Broker>> {
        if let Some(event) = self.ground.host().event(outside) {
            return Some(event);
        }
        if let Some((op, product)) = self.products.pop_front() {
            return Some(Event::Done(op, Ok(Output::Product(product))));
        }
        self.asks.pop_front().map(Event::Command)
    }

    /// L3. Whether it went well.
    fn guarded(&mut self, turned: &mut Turned, act: impl FnOnce(&mut Process)) -> bool {
        match catch_unwind(AssertUnwindSafe(|| act(self))) {
            Ok(()) => true,
            Err(payload) => {
                turned.panicked = Some(crate::panics::words(&*payload));
                false
            }
        }
    }

    /// What was spent since this was asked last.
    fn spent(&mut self) -> Spent {
        let spent = self.fx.spent();
        self.fx.reset_spent();
        self.looked_at += spent.bytes + spent.records;
        spent
    }

    /// Performs what a turn has asked for; false when the life ended on the way.
    fn perform(
        &mut self,
        turned: &mut Turned,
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
            match effect {
                Effect::Reply(tell) => turned.tells.push(tell),
                Effect::Note(note) => turned.notes.push(note),
                Effect::Work(op, job) => {
                    self.next_job += 1;
                    self.jobs.insert(self.next_job, (op, job));
                    turned.jobs.push(self.next_job);
                }
                effect => self.ground.host().take(effect, outside),
            }
        }
        true
    }

    /// L2. How the life ends, if it does before this effect is performed.
    fn crashes_before(&mut self, effect: &Effect<Broker>) -> Option<Crash> {
        if let Some((left, crash)) = &mut self.crash_after {
            match left.checked_sub(1) {
                Some(less) => *left = less,
                None => return Some(*crash),
            }
        }
        if self.crash_syncing.is_some() && syncs_records(effect) {
            return self.crash_syncing;
        }
        if let (Some((before, crash)), Some(dir)) =
            (self.crash_removing, removes_of_segment(effect))
        {
            let removed = self.removed.entry(dir).or_insert(0);
            if *removed >= before {
                return Some(crash);
            }
            *removed += 1;
        }
        if let Some((left, crash)) = self
            .crash_ending
            .as_mut()
            .filter(|_| ends_transaction(effect))
        {
            match left.checked_sub(1) {
                Some(less) => *left = less,
                None => return Some(*crash),
            }
        }
        self.crashes_swapping(effect)
    }

    fn crashes_swapping(&mut self, effect: &Effect<Broker>) -> Option<Crash> {
        let (left, crash) = self.crash_swapping.as_mut()?;
        let dir = changes_names(effect)?;
        if self.swapping.is_none() && offers_compacted(effect) {
            self.swapping = Some(dir);
        } else if self.swapping == Some(dir) {
            let Some(less) = left.checked_sub(1) else {
                let crash = *crash;
                self.crash_swapping = None;
                return Some(crash);
            };
            *left = less;
        }
        None
    }

    /// How often each rare situation was met since this was asked last.
    pub(crate) fn take_sites(&mut self) -> BTreeMap<&'static str, u64> {
        take_sites(&mut self.fx)
    }
}

/// Whether a topic's records are about to be synced. The shard does that; what a log syncs itself are the files beside them.
fn syncs_records(effect: &Effect<Broker>) -> bool {
    matches!(effect, Effect::Disk(op, DiskOp::Sync(file)) if file.part() == LOGS && op.owner.part != LOGS)
}

/// Whether a marker is to be written.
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

/// The directory of the segment of which a file is to be removed.
fn removes_of_segment(effect: &Effect<Broker>) -> Option<Dir> {
    let Effect::Disk(_, DiskOp::Remove { dir, name }) = effect else {
        return None;
    };
    let of_segment = [".log", ".index", ".timeindex"];
    let of_segment = of_segment.iter().any(|end| name.as_str().ends_with(end));
    of_segment.then_some(*dir)
}

/// Where a file is renamed or removed, other than an index that was written anew.
fn changes_names(effect: &Effect<Broker>) -> Option<Dir> {
    match effect {
        Effect::Disk(_, DiskOp::Remove { dir, .. }) => Some(*dir),
        Effect::Disk(_, DiskOp::Rename { from, .. }) if !from.1.as_str().ends_with(".tmp") => {
            Some(from.0)
        }
        _ => None,
    }
}

/// Whether a compacted segment is given the name under which it is ready to take the place of others.
fn offers_compacted(effect: &Effect<Broker>) -> bool {
    matches!(effect, Effect::Disk(_, DiskOp::Rename { to: (_, name), .. }) if name.as_str().ends_with(".log.swap"))
}

fn opens_segment(effect: &Effect<Broker>) -> bool {
    matches!(effect, Effect::Disk(op, DiskOp::Open { name, .. }) if op.owner.part == LOGS && name.as_str().ends_with(".log"))
}

#[cfg(feature = "planted")]
fn take_sites(fx: &mut Effects<Broker>) -> BTreeMap<&'static str, u64> {
    fx.take_sites()
}

#[cfg(not(feature = "planted"))]
fn take_sites(_fx: &mut Effects<Broker>) -> BTreeMap<&'static str, u64> {
    BTreeMap::new()
}

#[cfg(test)]
impl Process {
    /// The next turn asks for this as well, whatever the broker says.
    pub(super) fn asks_for(&mut self, effect: Effect<Broker>) {
        self.fx.push(effect);
    }
}
