//! The node's wall clock. A wrong system clock would delete data early, and would write timestamps
//! that make other nodes do so. Every part of the node therefore gets its time from here.
//!
//! The inputs are the driver's clocks, and the system clocks of a few other nodes, the *witnesses*.
//! Each clock is kept as its *origin*: its reading at monotonic time zero. An origin changes only
//! when its clock is set.
//!
//! | evidence | time | doubt |
//! |---|---|---|
//! | most clocks agree with the system clock | the system clock | none |
//! | most clocks agree on another time | theirs | none |
//! | the clocks disagree, but had agreed before | as before, within the range of the clocks | none |
//! | the clocks have never agreed | the system clock, within that range | the range |
//! | too few witnesses, and no step | as before | none |
//! | too few witnesses after a step | the system clock | the step |
//! | too few witnesses since the start | the system clock | nothing expires |
//!
//! A node without any witness trusts its clock at startup, because it cannot tell a wrong clock from
//! a long downtime. [`downtime`] holds back deletions after either.
//!
//! - Minority: while fewer than half of the clocks are wrong, no timestamp looks older than it is.
//! - Bounded doubt: without witnesses, a doubt ends after [`limits::CLOCK_DOUBT_MS`].
//! - No echo: nodes report their system clocks, never a corrected time. Otherwise they would confirm
//!   each other's old time after all clocks were set.

pub(crate) mod downtime;
#[cfg(test)]
mod tests;

use ottla_machine::{
    Doubt, Emit, Endpoint, Gap, Inspect, Level, NodeId, Now, Time, WallMs, plant, sometimes,
};

use crate::limits;
use crate::security::security_config::Destination;
use downtime::Downtime;

/// A node whose clock is compared with this node's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Witness {
    pub node: NodeId,
    pub at: Endpoint,
    pub listener: Destination,
}

/// A request for a witness's system clock.
#[derive(Clone, Debug)]
pub(crate) struct ClockQuery {
    pub witness: Witness,
    sent: Time,
}

/// The result of a [`ClockQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockReading {
    Time(WallMs),
    /// The node is Kafka or an earlier release.
    Unsupported,
    Failed,
}

/// What is known about a witness's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Testimony {
    Pending,
    Origin(i64),
    Unsupported,
    Unreachable,
}

#[derive(Clone, Debug)]
struct WitnessState {
    witness: Witness,
    testimony: Testimony,
    /// When the next query is due. `None` while one is in flight.
    due: Option<Time>,
}

/// The origin that the node has relied on so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Trust {
    #[default]
    None,
    /// Its own, for lack of witnesses.
    Assumed(i64),
    /// A majority has confirmed it.
    Confirmed(i64),
    /// The same, but the system clock has stepped since.
    Stepped(i64),
}

/// No timestamp is known to come from the clock in doubt.
const NEVER: WallMs = WallMs(i64::MAX);

/// The state of the clock, as the log and the metrics report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Status {
    #[default]
    Trusted,
    Corrected,
    InDoubt,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct WallClock {
    /// `None` until the node knows its cluster.
    witnesses: Option<Vec<WitnessState>>,
    /// The system clock's origin at the last reading.
    system: Option<i64>,
    trust: Trust,
    /// When the system clock last stepped, or a majority was last available.
    waits_since: Time,
    /// When the node started or the system clock last stepped, and the reading just after.
    stepped: Now,
    /// Whether the witnesses or their testimonies have changed since the last decision.
    has_news: bool,
    /// The earliest and the latest origin that a majority allows, if enough witnesses responded.
    range: Option<(i64, i64)>,
    /// How far the system clock is ahead of the time that the node uses, in milliseconds.
    error_ms: i64,
    status: Status,
    /// The deliberate shift of an embedded broker, in milliseconds.
    shift_ms: i64,
    pub downtime: Downtime,
}

fn millis(time: Time) -> i64 {
    (time.0 / 1_000_000) as i64
}

fn agree(a: i64, b: i64) -> bool {
    a.abs_diff(b) <= limits::CLOCK_TOLERANCE_MS.unsigned_abs()
}

/// The doubt about a clock with the origin `used`, if `other` may be the true one.
fn doubt_between(used: i64, other: i64, since: WallMs) -> Doubt {
    match used.saturating_sub(other) {
        by_ms @ 0.. => Doubt::Ahead { by_ms, since },
        by_ms => Doubt::Behind {
            by_ms: by_ms.saturating_neg(),
        },
    }
}

impl WallClock {
    /// Returns the time to use instead of the driver's. A node logs nothing until it `serves`.
    pub fn read(&mut self, now: Now, serves: bool, fx: &mut impl Emit) -> Now {
        let system = now.wall.0.saturating_sub(millis(now.mono));
        if !self
            .system
            .replace(system)
            .is_some_and(|it| agree(it, system))
        {
            self.on_step(now);
        }
        if std::mem::take(&mut self.has_news) {
            self.range = self.majority_range(system);
        }
        let (origin, doubt) = match self.range {
            Some(range) => {
                self.waits_since = now.mono;
                self.decide_by_majority(system, range)
            }
            None => self.decide_without_majority(now.mono, system),
        };
        self.error_ms = system.saturating_sub(origin);
        let mut now = Now {
            mono: now.mono,
            wall: WallMs(now.wall.0.saturating_sub(self.error_ms)),
            doubt,
            gap: Gap::NONE,
        };
        now.gap = self.downtime.read(now);
        plant!(fx, "long-gap-counts-at-once" => now.gap = Gap::NONE);
        if serves {
            self.report(now.mono, doubt, fx);
            self.downtime.report(now, fx);
        }
        match self.shift_ms {
            0 => now,
            ms => Now::new(now.mono, WallMs(now.wall.0.saturating_add(ms))),
        }
    }

    /// Discards the testimonies. All clocks may have been set, or the monotonic clock may have
    /// stopped while the machine was suspended.
    fn on_step(&mut self, now: Now) {
        self.stepped = now;
        self.waits_since = now.mono;
        if let Trust::Confirmed(origin) = self.trust {
            self.trust = Trust::Stepped(origin);
        }
        self.has_news = true;
        for state in self.witnesses.iter_mut().flatten() {
            if let Testimony::Origin(_) = state.testimony {
                state.testimony = Testimony::Pending;
            }
            state.due = state.due.and(Some(now.mono));
        }
    }

    /// The witnesses that may report a clock. Next to a node that does not, an unreachable one is
    /// probably of the same release.
    fn electorate(&self) -> impl Iterator<Item = Testimony> {
        let all = self.witnesses.iter().flatten().map(|it| it.testimony);
        let is_mixed = all.clone().any(|it| it == Testimony::Unsupported);
        all.filter(move |it| match it {
            Testimony::Pending | Testimony::Origin(_) => true,
            Testimony::Unreachable => !is_mixed,
            Testimony::Unsupported => false,
        })
    }

    /// The range that contains the true origin if most clocks are right.
    fn majority_range(&self, system: i64) -> Option<(i64, i64)> {
        let mut origins = vec![system];
        let mut clocks = 1;
        for testimony in self.electorate() {
            clocks += 1;
            if let Testimony::Origin(origin) = testimony {
                origins.push(origin);
            }
        }
        let half = clocks / 2;
        if clocks == 1 || origins.len() <= half {
            return None;
        }
        origins.sort_unstable();
        let earliest = origins[origins.len() - 1 - half];
        let latest = origins[half];
        assert!(earliest <= latest, "two majorities share a clock");
        Some((earliest, latest))
    }

    fn decide_by_majority(&mut self, system: i64, (earliest, latest): (i64, i64)) -> (i64, Doubt) {
        let estimate = match self.trust {
            Trust::Confirmed(origin) | Trust::Stepped(origin) => origin.clamp(earliest, latest),
            Trust::None | Trust::Assumed(_) => system.clamp(earliest, latest),
        };
        if !agree(earliest, latest) && matches!(self.trust, Trust::None | Trust::Assumed(_)) {
            self.trust = Trust::None;
            let other = if agree(estimate, earliest) {
                latest
            } else {
                earliest
            };
            return (estimate, doubt_between(estimate, other, NEVER));
        }
        // A system clock that is close enough stays in use, with the precision that NTP gives it.
        let origin = if agree(system, estimate) {
            system
        } else {
            estimate
        };
        self.trust = Trust::Confirmed(origin);
        (origin, Doubt::None)
    }

    fn decide_without_majority(&mut self, now: Time, system: i64) -> (i64, Doubt) {
        let is_alone = self.witnesses.is_some() && self.electorate().next().is_none();
        let waited_ms = millis(now) - millis(self.waits_since);
        let doubt = match self.trust {
            Trust::Confirmed(origin) if !agree(origin, system) => return (origin, Doubt::None),
            Trust::Confirmed(origin) | Trust::Stepped(origin) if agree(origin, system) => {
                self.trust = Trust::Confirmed(system);
                return (system, Doubt::None);
            }
            _ if waited_ms >= limits::CLOCK_DOUBT_MS => Doubt::None,
            Trust::None if is_alone => Doubt::None,
            Trust::None => Doubt::Unverified,
            Trust::Assumed(origin) if agree(origin, system) => Doubt::None,
            Trust::Confirmed(origin) | Trust::Stepped(origin) | Trust::Assumed(origin) => {
                if !is_alone {
                    doubt_between(system, origin, NEVER)
                } else if waited_ms.unsigned_abs() < origin.abs_diff(system) {
                    doubt_between(system, origin, self.stepped.wall)
                } else {
                    // The timestamps of the two clocks overlap now, and cannot be told apart.
                    Doubt::None
                }
            }
        };
        if doubt == Doubt::None {
            self.trust = Trust::Assumed(system);
        }
        (system, doubt)
    }

    /// Logs a change of the status. After a start or a step, the witnesses get time to respond.
    fn report(&mut self, now: Time, doubt: Doubt, fx: &mut impl Emit) {
        let status = match doubt {
            Doubt::None if self.error_ms == 0 => Status::Trusted,
            Doubt::None => Status::Corrected,
            _ => Status::InDoubt,
        };
        if status == self.status {
            return;
        }
        let is_recent = now < self.stepped.mono.after_ms(limits::CLOCK_TOLERANCE_MS);
        if status == Status::InDoubt && is_recent && self.electorate().next().is_some() {
            return;
        }
        self.status = status;
        sometimes!(fx, "a node replaced its clock with the other nodes' time", if status == Status::Corrected);
        let level = if status == Status::Trusted {
            Level::Info
        } else {
            Level::Warn
        };
        fx.note(level, self.describe(doubt));
    }

    fn describe(&self, doubt: Doubt) -> String {
        let difference = |ms: i64| match ms {
            0.. => format!("{} s ahead", ms / 1_000),
            _ => format!("{} s behind", -(ms / 1_000)),
        };
        let in_doubt = |ms: i64| {
            format!(
                "the wall clock may be {}, and no majority of nodes confirms it. Retention and \
                 expiration use the earlier time for now. Check the nodes' time synchronization",
                difference(ms)
            )
        };
        match doubt {
            Doubt::None if self.error_ms == 0 => "the system clock is trusted again".to_owned(),
            Doubt::None => format!(
                "the system clock is {}, so this node uses the time of the other nodes. Check its \
                 time synchronization",
                difference(self.error_ms)
            ),
            Doubt::Unverified => "too few nodes are reachable to confirm the wall clock. \
                 Retention by age and expiration are paused until they are, for at most a day"
                .to_owned(),
            Doubt::Ahead { by_ms, .. } => in_doubt(by_ms),
            Doubt::Behind { by_ms } => in_doubt(-by_ms),
        }
    }

    /// Replaces the witnesses. Those that stay keep their testimonies.
    pub fn set_witnesses(&mut self, witnesses: Vec<Witness>) {
        let before = self.witnesses.take().unwrap_or_default();
        let states = witnesses.into_iter().map(|witness| {
            let known = before.iter().find(|it| it.witness == witness).cloned();
            known.unwrap_or(WitnessState {
                witness,
                testimony: Testimony::Pending,
                due: Some(Time::ZERO),
            })
        });
        self.witnesses = Some(states.collect());
        self.has_news = true;
    }

    /// Takes a query that is due.
    pub fn next_query(&mut self, now: Time) -> Option<ClockQuery> {
        let mut states = self.witnesses.iter_mut().flatten();
        let state = states.find(|it| it.due.is_some_and(|due| due <= now))?;
        state.due = None;
        let witness = state.witness.clone();
        Some(ClockQuery { witness, sent: now })
    }

    pub fn on_reading(&mut self, now: Time, query: &ClockQuery, reading: ClockReading) {
        let mut states = self.witnesses.iter_mut().flatten();
        let Some(state) = states.find(|it| it.witness == query.witness) else {
            return;
        };
        let round_trip_ms = millis(now) - millis(query.sent);
        let is_usable =
            self.stepped.mono <= query.sent && round_trip_ms <= limits::CLOCK_ROUND_TRIP_MS;
        state.testimony = match reading {
            ClockReading::Time(wall) if is_usable => {
                Testimony::Origin(wall.0.saturating_sub(millis(now) - round_trip_ms / 2))
            }
            ClockReading::Time(_) => Testimony::Pending,
            ClockReading::Unsupported => Testimony::Unsupported,
            ClockReading::Failed => Testimony::Unreachable,
        };
        let delay_ms = match state.testimony {
            Testimony::Pending => 0,
            Testimony::Unreachable => limits::CLOCK_QUERY_BACKOFF_MS,
            Testimony::Origin(_) | Testimony::Unsupported => limits::CLOCK_QUERY_INTERVAL_MS,
        };
        state.due = Some(now.after_ms(delay_ms));
        self.has_news = true;
    }

    /// Runs the clock `ms` ahead, without any doubt or gap, until this is called with 0.
    pub fn shift(&mut self, ms: i64) {
        self.shift_ms = ms;
    }

    /// When the next query is due. A single node has none, and stays asleep.
    pub fn deadline(&self) -> Option<Time> {
        self.witnesses
            .iter()
            .flatten()
            .filter_map(|it| it.due)
            .min()
    }

    pub fn inspect(&self, out: &mut dyn Inspect) {
        out.gauge("ottla_clock_error_ms", &[], self.error_ms);
        let is_in_doubt = self.status == Status::InDoubt;
        out.gauge("ottla_clock_in_doubt", &[], i64::from(is_in_doubt));
        let is_holding = self.downtime.is_holding();
        out.gauge("ottla_deletions_held", &[], i64::from(is_holding));
    }
}
