//! The reads of one fetch. A round visits the ready partitions. If it yields too little data, the
//! fetch parks until a partition is ready and then runs another round. Data is not retained between
//! rounds: the client gets the last round's result.

use std::collections::{BTreeMap, VecDeque};

use ottla_machine::{Ticket, Time, plant};
use ottla_protocol::ErrorCode;
use ottla_shard::{Answer, PartitionId, ShardCommand, WatchKey};

use super::interest::{Found, Interest, Seen, TopicKey};
use super::{Fetch, Session};
use crate::waiter::Waiter;

/// A fetch in progress.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub(super) fetch: Fetch,
    /// Whether the response lists every partition instead of only the changed ones.
    whole: bool,
    /// The slots this round visits, in order.
    order: Vec<u32>,
    issued: usize,
    answered: usize,
    reserved: usize,
    taken: usize,
    /// Whether a result requires an immediate response.
    at_once: bool,
    /// The number of visited partitions that exist.
    known: usize,
    /// The slots that reached their end in an earlier round.
    passed: Vec<u32>,
    /// When this round started.
    began: Time,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The round has not selected its partitions yet.
    Fresh,
    /// Reads are issued or awaited. `woken`: something became ready meanwhile.
    Reading { woken: bool },
    /// Too little data was found, and the fetch waits.
    Parked { woken: bool },
}

/// The status of a fetch after it was advanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It waits for read results or for a partition to become ready.
    Waits,
    /// It has more work, but has used up its share of this step.
    GoesOn,
    /// The response is due.
    Done,
}

impl Round {
    pub(super) fn new(fetch: Fetch, whole: bool) -> Round {
        Round {
            fetch,
            whole,
            order: Vec::new(),
            issued: 0,
            answered: 0,
            reserved: 0,
            taken: 0,
            at_once: false,
            known: 0,
            passed: Vec::new(),
            began: Time::NEVER,
            state: State::Fresh,
        }
    }

    /// The response bytes left for the next read. `None` means that it must wait for the results of
    /// in-flight reads.
    fn room(&self) -> Option<usize> {
        let room = self
            .fetch
            .max_bytes
            .saturating_sub(self.taken + self.reserved);
        if room == 0 && self.reserved > 0 {
            None
        } else {
            Some(room)
        }
    }

    fn is_full(&self) -> bool {
        self.taken > 0 && self.taken >= self.fetch.max_bytes
    }
}

impl Session {
    /// Until when the fetch is parked.
    pub(super) fn parked_until(&self) -> Option<Time> {
        let round = self.round.as_ref()?;
        plant!(self.switch, "long-poll-never-answered" => if !self.ready.is_empty() { return None });
        matches!(round.state, State::Parked { .. }).then_some(round.fetch.until)
    }

    /// When the current reads started, if there are any. Their results may become part of the
    /// response.
    pub(super) fn reads_since(&self) -> Option<Time> {
        let round = self.round.as_ref()?;
        matches!(round.state, State::Reading { .. }).then_some(round.began)
    }

    /// Handles a watch that has fired. Returns whether the fetch must be advanced.
    pub(super) fn on_ready(&mut self, slot: u32) -> bool {
        let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
            return false;
        };
        interest.watched = None;
        self.queue(slot);
        let Some(round) = &mut self.round else {
            return false;
        };
        match &mut round.state {
            State::Fresh => false,
            State::Reading { woken } => {
                *woken = true;
                false
            }
            State::Parked { woken } => !std::mem::replace(woken, true),
        }
    }

    /// Handles the result of a read.
    pub(super) fn on_answer(&mut self, slot: u32, answer: Answer) {
        let Some(round) = &mut self.round else { return };
        let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
            return;
        };
        let Some(reserved) = interest.reading.take() else {
            return;
        };
        round.reserved -= reserved;
        round.answered += 1;
        match answer {
            Answer::Read(read) => {
                let room =
                    (round.taken > 0).then(|| round.fetch.max_bytes.saturating_sub(round.taken));
                round.at_once |= interest.on_read(read, room);
                round.taken += interest.bytes();
            }
            Answer::Refused(refused) => {
                interest.found = Found::Refused(refused.error);
                interest.seen = Seen::NOTHING;
                round.at_once = true;
            }
            // The shard responds to a read only with the two variants above.
            Answer::Appended(_)
            | Answer::Offset { .. }
            | Answer::EpochEnd { .. }
            | Answer::Deleted { .. }
            | Answer::Location(_)
            | Answer::Relocating
            | Answer::DiskSpace { .. }
            | Answer::Producers(_)
            | Answer::Group(_)
            | Answer::Transaction(_) => {
                unreachable!("the shard responds to a read with records or an error")
            }
        }
    }

    /// Issues reads and evaluates the round.
    pub(super) fn advance(
        &mut self,
        now: Time,
        key: WatchKey,
        most: usize,
        resolve: impl Fn(&TopicKey, i32) -> Result<PartitionId, ErrorCode>,
        asks: &mut VecDeque<ShardCommand>,
        moved: &mut Vec<(WatchKey, PartitionId)>,
    ) -> Verdict {
        let Some(round) = &self.round else {
            return Verdict::Waits;
        };
        match round.state {
            State::Fresh => self.begin(now),
            State::Parked { woken } if woken || now >= round.fetch.until => self.begin(now),
            State::Parked { .. } => return Verdict::Waits,
            State::Reading { .. } => {}
        }
        if self.issue(now, key, most, resolve, asks, moved) {
            return Verdict::GoesOn;
        }
        self.judge(now)
    }

    fn begin(&mut self, now: Time) {
        let Some(round) = &mut self.round else { return };
        round.began = now;
        round.order.clear();
        for slot in self.ready.drain(..) {
            let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
                continue;
            };
            // A slot can be queued twice if it was removed and reused.
            if std::mem::take(&mut interest.queued) {
                round.order.push(slot);
            }
        }
        (round.issued, round.answered, round.reserved, round.taken) = (0, 0, 0, 0);
        (round.at_once, round.known) = (false, 0);
        round.state = State::Reading { woken: false };
    }

    /// Issues reads, and returns whether more can be issued immediately.
    fn issue(
        &mut self,
        now: Time,
        key: WatchKey,
        most: usize,
        resolve: impl Fn(&TopicKey, i32) -> Result<PartitionId, ErrorCode>,
        asks: &mut VecDeque<ShardCommand>,
        moved: &mut Vec<(WatchKey, PartitionId)>,
    ) -> bool {
        let caches = self.id != 0;
        let Some(round) = &mut self.round else {
            return false;
        };
        for _ in 0..most {
            let Some(slot) = round.order.get(round.issued).copied() else {
                return false;
            };
            let Some(room) = round.room() else {
                return false;
            };
            if round.is_full() && !round.whole {
                return false;
            }
            round.issued += 1;
            let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
                round.answered += 1;
                continue;
            };
            let id = resolve(&interest.wanted.topic, interest.wanted.partition);
            let watch = WatchKey { slot, ..key };
            if let Some(old) = interest.watched.filter(|old| id != Ok(*old)) {
                moved.push((watch, old));
                interest.watched = None;
            }
            let partition = match id {
                Ok(partition) => partition,
                Err(code) => {
                    interest.found = Found::Unknown(code);
                    interest.seen = Seen::NOTHING;
                    round.answered += 1;
                    continue;
                }
            };
            round.known += 1;
            // A single-request session needs watches only while it may have to park.
            let watches =
                caches || (round.taken < round.fetch.min_bytes && now < round.fetch.until);
            let watch = watches.then_some(watch);
            let read = interest.read(partition, room, round.taken == 0, self.isolation, watch);
            round.reserved += read.max_bytes;
            let (request, generation) = (Waiter::Session(key.session).request(), key.generation);
            let ticket = Ticket {
                request,
                generation,
                slot,
            };
            asks.push_back(ShardCommand::Read(ticket, read));
        }
        round.issued < round.order.len()
            && round.room().is_some()
            && (round.whole || !round.is_full())
    }

    fn judge(&mut self, now: Time) -> Verdict {
        let isolation = self.isolation;
        let Some(round) = &mut self.round else {
            return Verdict::Waits;
        };
        if round.answered < round.issued {
            return Verdict::Waits;
        }
        let State::Reading { woken } = round.state else {
            return Verdict::Waits;
        };
        let nothing_here = round.known == 0 && self.slots.len() == round.order.len();
        let enough = round.taken >= round.fetch.min_bytes.min(round.fetch.max_bytes);
        // A read may have outlasted the fetch's wait, so data that arrived meanwhile gets one more
        // round.
        let overtaken = woken && round.taken == 0 && round.began < round.fetch.until;
        let over = now >= round.fetch.until && !overtaken;
        if enough || round.at_once || nothing_here || over {
            return Verdict::Done;
        }
        // Too little data: partitions at their end wait for their watch, and the others are read
        // again.
        round.state = State::Parked { woken };
        for slot in round.order.drain(..) {
            let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
                continue;
            };
            if interest.is_at_end(isolation) {
                interest.found = Found::Unread;
                if !std::mem::replace(&mut interest.passed, true) {
                    round.passed.push(slot);
                }
            } else if !std::mem::replace(&mut interest.queued, true) {
                self.ready.push_back(slot);
            }
        }
        if woken {
            Verdict::GoesOn
        } else {
            Verdict::Waits
        }
    }

    /// Panics if a partition is not ready, being read or watched.
    pub(super) fn check(&self) {
        for slot in self.slots.values() {
            let interest = self.interests[*slot as usize].as_ref();
            let interest = interest.expect("a listed slot is occupied");
            let visited = || {
                let round = self.round.as_ref();
                round.is_some_and(|round| round.order.contains(slot))
            };
            assert!(
                interest.queued || interest.watched.is_some() || visited(),
                "slot {slot} is ready, being read or watched"
            );
            assert!(
                !interest.queued || self.ready.contains(slot),
                "slot {slot} is marked as queued but is not in the ready queue"
            );
        }
    }

    /// The slots that the response may list: those of this round, and those that reached their end
    /// in an earlier one.
    fn visited(&self) -> Vec<u32> {
        let Some(round) = &self.round else {
            return Vec::new();
        };
        let passed = round.passed.iter().copied().filter(|slot| {
            let interest = self.interests.get(*slot as usize).and_then(Option::as_ref);
            interest.is_some_and(|interest| matches!(interest.found, Found::Unread))
        });
        round.order[..round.issued]
            .iter()
            .copied()
            .chain(passed)
            .collect()
    }

    /// The partitions of the response, grouped by topic.
    pub(super) fn results(&self) -> Vec<&Interest> {
        let whole = self.round.as_ref().is_some_and(|round| round.whole);
        let mut ranks = BTreeMap::new();
        let mut results: Vec<(usize, &Interest)> = Vec::new();
        for slot in self.visited() {
            let Some(interest) = self.interests.get(slot as usize).and_then(Option::as_ref) else {
                continue;
            };
            if whole || interest.has_news() {
                let next = ranks.len();
                results.push((
                    *ranks.entry(&interest.wanted.topic).or_insert(next),
                    interest,
                ));
            }
        }
        results.sort_by_key(|(rank, _)| *rank);
        results.into_iter().map(|(_, interest)| interest).collect()
    }

    /// Ends the fetch: records what was sent to the client, and queues the partitions that are
    /// still ready.
    pub(super) fn end_round(&mut self) {
        let visited = self.visited();
        let isolation = self.isolation;
        let Some(round) = self.round.take() else {
            return;
        };
        let (mut front, mut back) = (VecDeque::new(), VecDeque::new());
        for slot in visited {
            let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
                continue;
            };
            interest.told = (interest.seen.high_watermark, interest.seen.log_start_offset);
            // A result of this round overrides the fact that an earlier round reached the end.
            let passed = interest.passed && matches!(interest.found, Found::Unread);
            let waits = interest.is_at_end(isolation) || passed;
            let sated = interest.bytes() > 0 || !matches!(interest.found, Found::Read { .. });
            interest.found = Found::Unread;
            interest.passed = false;
            if waits || interest.queued {
                continue;
            }
            interest.queued = true;
            if sated {
                back.push_back(slot)
            } else {
                front.push_back(slot)
            }
        }
        for slot in round.order.into_iter().skip(round.issued) {
            let Some(Some(interest)) = self.interests.get_mut(slot as usize) else {
                continue;
            };
            (interest.found, interest.passed) = (Found::Unread, false);
            plant!(self.switch, "fetch-session-forgets-a-partition" => continue);
            if !std::mem::replace(&mut interest.queued, true) {
                front.push_back(slot);
            }
        }
        front.append(&mut self.ready);
        front.append(&mut back);
        self.ready = front;
    }
}
