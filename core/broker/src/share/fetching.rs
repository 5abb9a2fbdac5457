//! Matches fetches with share partitions.
//!
//! A fetch tries its partitions in turn. It reads from each one that may have records, acquires
//! them, and completes when it has tried all and has some. Otherwise it waits, and a partition that
//! changes offers itself to its fetches, oldest first. A share partition has one read in flight, so
//! two fetches never read the same records. A fetch responds in time even if its read waits for the
//! disk, and leaves that read to a later fetch.

use ottla_machine::Time;
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_shard::{Answer, BatchRange, PartitionId, Query, RangeRead, ShardCommand};
use ottla_share::{AcquireMode, Demand};

use super::failure::{Failure, shard_failure};
use super::hosted::{Hosted, Reading};
use super::outbox::Outbox;
use super::request::{Delivery, Fetch, ShareRequest, ShortRead};
use super::sessions::Member;
use super::settings::GroupSettings;
use super::{Shares, leader_epoch};
use crate::limits;

impl Shares {
    /// Stops reading records, because responses have no memory. Acknowledgements continue.
    pub fn defer_reads(&mut self) {
        self.outbox.deferred_reads.get_or_insert_default();
    }

    /// Offers the share partitions whose reads were deferred to their fetches again.
    pub fn resume_reads(&mut self) {
        for handle in self.outbox.deferred_reads.take().into_iter().flatten() {
            if self.table.is_current(handle) {
                self.table.touch(handle.index);
            }
        }
    }

    /// Continues a request, and queues it for its response if it is complete.
    pub(super) fn advance(&mut self, now: Time, image: &Image, number: u64) {
        let Some(request) = self.requests.get_mut(&number) else {
            return;
        };
        let is_delayed = request.rejection.is_some() && request.until.is_some();
        if 0 < request.uncommitted || is_delayed {
            return;
        }
        let wanted = request
            .fetch
            .as_mut()
            .map(|it| std::mem::take(&mut it.wanted));
        for id in wanted.unwrap_or_default() {
            self.register(now, image, number, id);
        }
        let request = self.requests.get_mut(&number).expect("it was just found");
        if let Some(fetch) = &mut request.fetch {
            if fetch.is_reading && !fetch.is_overdue {
                return;
            }
            if self.sessions.is_open(&request.member, fetch.session) {
                while let Some(index) = fetch
                    .candidates
                    .pop_front()
                    .filter(|_| !fetch.limits.is_exhausted() && !fetch.is_overdue)
                {
                    if try_read(self.table.get_mut(index), number, fetch, &mut self.outbox) {
                        return;
                    }
                }
                let can_wait = request.until.is_some() && fetch.failed < fetch.registered.len();
                if can_wait && !fetch.has_records() {
                    // Only a new fetch can use the next window.
                    let soon = Some(now.after_ms(limits::SHARE_WINDOW_GAP_MS));
                    let mut registered = fetch.registered.iter().map(|it| self.table.get(*it));
                    if soon < request.until && registered.any(|it| it.defers(fetch)) {
                        request.until = soon;
                        self.deadlines.set(number, soon);
                    }
                    return;
                }
            } else {
                // The end of the session may have released these records.
                fetch.results.retain(|_, result| result.is_err());
            }
        }
        let request = self.remove(number);
        self.completed.extend(request);
    }

    /// Adds a fetch to a share partition, which is created if necessary.
    fn register(&mut self, now: Time, image: &Image, number: u64, id: PartitionId) {
        let Some(ShareRequest {
            member,
            fetch: Some(fetch),
            ..
        }) = self.requests.get_mut(&number)
        else {
            return;
        };
        let found = leader_epoch(image, self.node, id).and_then(|epoch| {
            let index = self.table.find(&member.group, id).or_else(|| {
                let settings = GroupSettings::of(&self.statics, image, &member.group);
                let key = (member.group.clone(), id);
                (self.table).insert(|handle| Hosted::new(handle, key, epoch, settings, self.switch))
            });
            index.ok_or_else(too_many_partitions)
        });
        match found {
            Ok(index) => {
                if self.table.get_mut(index).add_fetch(now, number) {
                    self.table.touch(index);
                }
                fetch.registered.push(index);
                fetch.candidates.push_back(index);
            }
            Err(failure) => drop(fetch.results.insert(id, Err(failure))),
        }
    }

    /// Passes a share partition's error to its fetches, or starts a read for the oldest one.
    pub(super) fn offer(&mut self, index: u32) {
        let hosted = self.table.get_mut(index);
        let abandoned = hosted.abandoned_read.take().map(|it| it.request);
        if let Some(fetch) = abandoned.and_then(|it| self.requests.get_mut(&it)?.fetch.as_mut()) {
            fetch.is_reading = false;
            self.runnable.extend(abandoned);
        }
        let failure = hosted.failure.take();
        let mut next = 0;
        while (failure.is_some() || hosted.is_readable())
            && let Some(&number) = hosted.fetches.range(next..).next()
        {
            next = number + 1;
            let Some(ShareRequest {
                member,
                until,
                fetch: Some(fetch),
                ..
            }) = self.requests.get_mut(&number)
            else {
                continue;
            };
            if let Some(failure) = &failure {
                fetch.fail(hosted.id, failure.clone());
                self.runnable.push_back(number);
            } else if !self.sessions.is_open(member, fetch.session) {
                self.runnable.push_back(number);
            } else if until.is_none() || fetch.has_records() {
                // It completes as soon as it has tried its remaining candidates.
            } else if !fetch.is_reading {
                try_read(hosted, number, fetch, &mut self.outbox);
            } else if fetch.candidates.back() != Some(&index) {
                fetch.candidates.push_back(index);
            }
        }
    }

    /// The oldest fetch that can take the result of a read whose own fetch has ended. On a slow
    /// disk, a new read might outlast its fetch too.
    fn heir(&self, index: u32, answer: &Answer) -> Option<u64> {
        let hosted = self.table.get(index);
        let Answer::Batches { range, .. } = answer else {
            return None;
        };
        let can_take = |fetch: &Fetch| {
            !fetch.is_reading
                && !fetch.limits.is_exhausted()
                && !fetch.results.contains_key(&hosted.id)
                && (1..=fetch.limits.max_bytes).contains(&range.records.len())
        };
        if !hosted.is_readable() {
            return None;
        }
        let mut numbers = hosted.fetches.iter().copied();
        numbers.find(|it| self.requests[it].fetch.as_ref().is_some_and(can_take))
    }

    /// Acquires the records of a read for the fetch that requested it.
    pub(super) fn on_read(&mut self, now: Time, index: u32, mut read: Reading, answer: Answer) {
        // The read has replaced the watch.
        self.table.get_mut(index).visible_end = None;
        if !self.requests.contains_key(&read.request) {
            read.request = self.heir(index, &answer).unwrap_or(read.request);
        }
        let hosted = self.table.get_mut(index);
        let Some(ShareRequest {
            member,
            fetch: Some(fetch),
            ..
        }) = self.requests.get_mut(&read.request)
        else {
            return;
        };
        fetch.is_reading = false;
        self.runnable.push_back(read.request);
        if read.leader_epoch != hosted.leader_epoch() {
            return fetch.candidates.push_back(index);
        }
        let Answer::Batches {
            range,
            visible_end,
            short_bytes,
        } = answer
        else {
            return fetch.fail(hosted.id, shard_failure(answer));
        };
        if read.skips_aborted != hosted.settings.is_read_committed {
            return fetch.candidates.push_back(index);
        }
        if let Some(bytes) = short_bytes {
            hosted.visible_end = Some(visible_end);
            hosted.short_read = Some(ShortRead {
                from: read.offsets.start,
                visible_end,
                bytes,
            });
            // The fetch may have stopped waiting during the count.
            return fetch.candidates.push_front(index);
        }
        // The next batch extends past the visible end, so only more data can help.
        let is_stuck = range.offsets.is_empty() && !fetch.has_records();
        hosted.visible_end = Some(match is_stuck {
            true => visible_end.min(read.offsets.start),
            false => visible_end,
        });
        if !self.sessions.is_open(member, fetch.session) {
            return;
        }
        let has_skipped = !range.skipped.is_empty();
        if let Some(is_last_attempt) = acquire(now, hosted, (member, fetch), &read, range) {
            self.sessions.on_served(member, hosted.id, is_last_attempt);
        } else if has_skipped && fetch.skips < limits::SHARE_REREADS {
            // Beyond that limit, only a fetch that still waits is offered the partition again.
            fetch.skips += 1;
            fetch.candidates.push_back(index);
        }
    }
}

/// Starts a read of a share partition for a fetch, if it may find records. Returns whether it did.
fn try_read(hosted: &mut Hosted, number: u64, fetch: &mut Fetch, outbox: &mut Outbox) -> bool {
    let settings = fetch.settings(hosted.settings.partition);
    let Some(offsets) = hosted.next_read(fetch.limits.max_records, &settings) else {
        return false;
    };
    if fetch.limits.is_exhausted() || fetch.results.contains_key(&hosted.id) {
        return false;
    }
    if let Some(deferred) = &mut outbox.deferred_reads {
        deferred.insert(hosted.handle);
        return false;
    }
    let min_bytes = fetch.missing_bytes(hosted.handle.index);
    if let Some(short) = hosted.short_read
        && (short.from, Some(short.visible_end)) == (offsets.start, hosted.visible_end)
        && short.visible_end < offsets.end
        && short.bytes < min_bytes
    {
        fetch.on_short_read(hosted.handle.index, short.bytes);
        return false;
    }
    let query = Query::Batches {
        current_leader_epoch: hosted.leader_epoch(),
        read: RangeRead {
            from: offsets.start,
            to: offsets.end,
            max_bytes: fetch.limits.max_bytes,
            at_least_one: !fetch.has_records(),
            skips_aborted: hosted.settings.is_read_committed,
        },
        min_bytes,
        watch: hosted.handle.watch(),
    };
    let command = ShardCommand::Query(hosted.handle.ticket(), hosted.id, query);
    outbox.commands.push_back(command);
    hosted.reading = Some(Reading {
        request: number,
        leader_epoch: hosted.leader_epoch(),
        offsets,
        skips_aborted: hosted.settings.is_read_committed,
    });
    fetch.is_reading = true;
    true
}

/// Adds the records of a read to a fetch. If there are any, returns whether it is a last attempt.
fn acquire(
    now: Time,
    hosted: &mut Hosted,
    (member, fetch): (&Member, &mut Fetch),
    read: &Reading,
    range: BatchRange,
) -> Option<bool> {
    if range
        .skipped
        .first()
        .is_some_and(|it| it.start == read.offsets.start)
    {
        hosted.check_log_start(now);
    }
    let mut demand = Demand {
        member: member.id.clone(),
        max_records: fetch.limits.max_records,
        mode: fetch.limits.mode,
    };
    fetch.window_end.take_if(|end| *end <= now);
    let settings = fetch.settings(hosted.settings.partition);
    let partition = hosted.partition_mut()?;
    // Records that were released during the read must not add to the excess over the limit.
    let needed = partition.next_read(demand.max_records, &settings);
    if needed.is_none_or(|it| it.end < read.offsets.end) {
        demand.mode = AcquireMode::RecordLimit;
    }
    for offsets in range.skipped {
        partition.skip(offsets);
    }
    let is_last_attempt = partition.is_last_attempt_next(range.offsets.clone(), &settings);
    if is_last_attempt {
        fetch.acquire_no_more();
        if fetch.has_records() {
            // The session's next fetch continues with this partition.
            return None;
        }
    }
    let acquired = partition.acquire(now, &demand, range.offsets, &settings);
    if acquired.is_empty() {
        return None;
    }
    let records = range.records;
    fetch.deliver(hosted.id, Delivery { acquired, records });
    Some(is_last_attempt)
}

fn too_many_partitions() -> Failure {
    let message = format!(
        "The broker has reached its limit of {} share partitions. Add brokers, or use fewer share \
         groups.",
        limits::SHARE_PARTITIONS
    );
    Failure::new(ErrorCode::UnknownServerError, message)
}
