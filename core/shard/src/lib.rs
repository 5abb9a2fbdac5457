//! The partitions of one CPU core as one machine: their logs, roles, waiters and flushing.
//!
//! The inputs are [`ShardCommand`]s from the owner and completions of disk operations and jobs. The
//! outputs are [`ShardReply`]s and effects. The per-partition code is in `partition`: read `open`,
//! `append`, `sync` and `read` in that order. The shard looks up partitions (`image` determines
//! which exist) and schedules them.
//!
//! A turn calls four kinds of methods, in this order:
//! - `on_..` handles a command, a completion or a log event, and marks what it changes as dirty.
//! - `.._some` does a bounded slice of work on many partitions: metadata, opening, retention,
//!   compaction, checkpoints or shutdown.
//! - `settle_..` visits each dirty partition once to write, sync and respond.
//! - `.._goes_on` and `can_..` report whether more work is ready. They change nothing.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Idle | `Start` | Reading (log directories and their checkpoints) |
//! | Reading | all are read, or offline | Running, replies `Started` |
//! | Idle, Reading, Running | `Stop` | Stopping |
//! | Stopping | logs are closed, checkpoints are durable | Stopped, replies `Stopped` |
//!
//! - H1: acks=all is acknowledged after the Sync that covers its bytes completes (with
//!   `log.flush.on.ack`), and acks=1 after the write.
//! - H2: a checkpoint never claims data that is not durable (`checkpoints`).
//! - H3: a failed Sync is never retried: the log directory goes offline (`partition/sync`,
//!   `offline`).
//! - H4: a settle visits only dirty partitions, and a bounded number of them.
//! - H5: a directory is never removed unless it certainly belongs to a deleted topic.
//! - H6: a file is closed only when no pending response uses a read that started before the log
//!   released the file (`files_to_close`).
#![forbid(unsafe_code)]

mod block_reads;
mod checkpoints;
mod cleaner;
mod coordinator;
mod coordinators;
mod deletion;
mod directory_copy;
mod fetchers;
mod files_to_close;
mod health;
mod image;
mod isr;
pub mod limits;
mod loading;
mod log_dir;
mod messages;
mod metrics;
mod offline;
mod operations;
mod orphan_directories;
mod partition;
mod placing;
mod question;
mod relocation;
mod retention;
mod room;
mod saving;
mod schedule;
mod settings;
mod settle;
mod startup_report;
mod stop;
mod tail;
mod throttle;
mod tickets;
mod traffic;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::{LogEvent, LogJob, LogProduct};
use ottla_machine::{
    DiskOp, DiskOutput, Effects, Emit, Event, Fault, Inspect, Machine, Name, Names, Now, Op,
    Output, Switch, Time,
};
use ottla_metadata::Image;
use ottla_metadata::config::StaticConfig;
use ottla_replica::Released;

use block_reads::BlockReads;
use cleaner::Cleaner;
use coordinator::Request;
use coordinators::Coordinators;
use fetchers::Fetchers;
pub use fetchers::is_out_of_range;
use files_to_close::FilesToClose;
use health::IsrChanges;
use image::Changes;
use isr::Replicated;
pub use log_dir::DirectoryName;
use log_dir::LogDir;
pub use messages::*;
pub use metrics::report_omitted;
use operations::{InFlight, OpKind};
use orphan_directories::OrphanDirectories;
use partition::Partitions;
use partition::open::Opener;
use partition::transactions::Caller;
use placing::Placing;
use question::{Asked, Asker, What};
use relocation::Relocations;
use schedule::Schedule;
use settings::Settings;
use startup_report::StartupReport;
use stop::Stopping;
use tail::Tail;
use throttle::Throttles;
use tickets::{Claim, Tickets};
pub use view::ReplicaView;

/// The part of the machine under which operations of partitions' logs are known.
pub const LOGS: u16 = 2;
/// The part under which the shard's own are known (`operations`).
pub const OWN: u16 = 3;

/// Where the shard is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    Reading,
    Running,
    Stopping,
    Stopped,
}

/// Deadlines of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// A log's own.
    Log(u32),
    /// `flush.ms` of a replica.
    Flush(u32),
    /// The next checkpoint.
    Checkpoint,
    /// The next look at what may be deleted.
    Retention,
    /// Opening goes on.
    Opening,
    /// The next look at what may be compacted.
    Cleaner,
    /// A coordinator's own.
    Coordinator(u32),
    /// The next look for room on a full disk.
    Room,
    /// The next look at who is in sync.
    Isr,
    /// A replica that was to be in sync should have asked again.
    Joining(u32),
    /// A leader is asked again.
    Fetch,
    /// A move to another log directory goes on.
    Relocation,
    /// The metadata are told again where copies lie.
    Places,
}

/// The partitions of one core.
#[derive(Clone, Debug)]
pub struct Shard {
    switch: Switch,
    stage: Stage,
    start: Option<Start>,
    statics: StaticConfig,
    dirs: Vec<LogDir>,
    image: Option<Arc<Image>>,
    changes: Changes,
    /// Every partition that the first image names has a replica: what an unclean stop left is known.
    caught_up: bool,
    settings: BTreeMap<ottla_protocol::Uuid, Arc<Settings>>,
    partitions: Partitions,
    by_id: BTreeMap<PartitionId, u32>,
    directories: DirectoryNames,
    schedule: Schedule,
    counts: Counts,
    opener: Opener,
    orphan_directories: OrphanDirectories,
    startup_report: StartupReport,
    placing: Placing,
    /// Lent to logs and replicas for what they tell.
    log_events: Vec<LogEvent>,
    released: Vec<Released>,
    tickets: Tickets,
    in_flight: InFlight,
    block_reads: BlockReads,
    cleaner: Cleaner,
    /// Replicas whose records were deleted, while that is not durable.
    deleting: BTreeSet<u32>,
    /// Who asks for the room of a disk, by the operation that does it for them.
    asks_for_room: BTreeMap<u64, Claim>,
    coordinators: Coordinators,
    replicated: Replicated,
    isr_changes: IsrChanges,
    fetchers: Fetchers,
    throttles: Throttles,
    relocations: Relocations,
    /// Who waits for what is done elsewhere.
    calls: BTreeMap<u64, Caller>,
    tail: Tail,
    files_to_close: FilesToClose,
    stopping: Stopping,
    names: Names,
    log_names: Names,
}

/// Who has which directory name.
#[derive(Clone, Debug, Default)]
struct DirectoryNames {
    /// Who has a directory name; E2 of `partition`.
    owners: BTreeMap<Name, u32>,
    /// Who waits for a directory name.
    waiting: BTreeMap<Name, u32>,
}

/// What was numbered and counted since the start.
#[derive(Clone, Debug, Default)]
struct Counts {
    numbers: u64,
    appends: u64,
    syncs: u64,
}

impl Default for Shard {
    fn default() -> Shard {
        Shard {
            switch: Switch::default(),
            stage: Stage::Idle,
            start: None,
            statics: StaticConfig::new(),
            dirs: Vec::new(),
            image: None,
            changes: Changes::default(),
            caught_up: false,
            settings: BTreeMap::new(),
            partitions: Partitions::default(),
            by_id: BTreeMap::new(),
            directories: DirectoryNames::default(),
            schedule: Schedule::default(),
            counts: Counts::default(),
            opener: Opener::default(),
            orphan_directories: OrphanDirectories::default(),
            startup_report: StartupReport::default(),
            placing: Placing::default(),
            log_events: Vec::new(),
            released: Vec::new(),
            tickets: Tickets::default(),
            in_flight: InFlight::default(),
            block_reads: BlockReads::new(Switch::default()),
            cleaner: Cleaner::default(),
            deleting: BTreeSet::new(),
            asks_for_room: BTreeMap::new(),
            coordinators: Coordinators::new(&StaticConfig::new()),
            replicated: Replicated::default(),
            isr_changes: IsrChanges::default(),
            fetchers: Fetchers::default(),
            throttles: Throttles::default(),
            relocations: Relocations::default(),
            calls: BTreeMap::new(),
            tail: Tail::default(),
            files_to_close: FilesToClose::default(),
            stopping: Stopping::default(),
            names: Names::new(OWN),
            log_names: Names::new(LOGS),
        }
    }
}

impl Shard {
    /// A shard that has not been started.
    pub fn new() -> Shard {
        Shard::default()
    }

    fn asked(&mut self, now: Now, ask: ShardCommand, fx: &mut Effects<Shard>) {
        match ask {
            ShardCommand::Start(start) => self.begin(now, *start, fx),
            ShardCommand::Image(image) => self.on_image(now, image),
            ShardCommand::Append(ticket, append) => self.on_append(now, ticket, append, fx),
            ShardCommand::Read(ticket, read) => self.on_question(now, ticket, What::Read(read), fx),
            ShardCommand::Query(ticket, partition, question) => {
                self.on_question(now, ticket, What::Query(partition, question), fx);
            }
            ShardCommand::Coordinate(ticket, partition, request) => {
                self.on_coordinate(now, ticket, partition, Request::Group(request), fx);
            }
            ShardCommand::Transact(ticket, partition, request) => {
                self.on_coordinate(now, ticket, partition, Request::Transaction(request), fx);
            }
            ShardCommand::EndTransaction(ticket, partition, end) => {
                self.on_end_transaction(now, ticket, partition, end, fx);
            }
            ShardCommand::Called(call, result) => self.on_called(now, call, result, fx),
            ShardCommand::DiskSpace(ticket, dir) => self.on_room_asked(ticket, dir, fx),
            ShardCommand::Upkeep => {
                self.schedule.retaining = Some(0);
                self.expire_commits(now, fx);
            }
            ShardCommand::AbortRebalances => self.dissolve(fx),
            ShardCommand::Unwatch(key, partition) => {
                let slot = self.by_id.get(&partition).copied();
                if let Some(partition) = slot.and_then(|slot| self.partitions.get_mut(slot)) {
                    partition.watches.disarm(key);
                }
            }
            ShardCommand::Altered(partition, epoch, answer) => {
                self.on_altered(now, partition, epoch, answer, fx);
            }
            ShardCommand::Fetched(leader, number, fetched) => {
                self.on_fetched(now, (leader, number), fetched, fx);
            }
            ShardCommand::Delivered(delivered) => self.count_delivered(delivered),
            ShardCommand::Forget(ticket) => self.tickets.forget(ticket),
            ShardCommand::ReadsSince(oldest) => self.close_files(oldest, fx),
            ShardCommand::Stop => self.stop(),
        }
    }

    fn on_question(
        &mut self,
        now: Now,
        ticket: ottla_machine::Ticket,
        what: What,
        fx: &mut Effects<Shard>,
    ) {
        let asked = Asked {
            asker: Asker::Now(ticket),
            what,
            faults: 0,
            warmed: None,
            end: None,
            start: None,
        };
        self.ask(now, asked, fx);
    }

    fn on_disk(
        &mut self,
        now: Now,
        op: Op,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        if op.owner.part == LOGS {
            return self.on_log_done(now, op.owner, op.seq, result, fx);
        }
        match OpKind::of(op.owner) {
            OpKind::DirectoryRead(dir) => self.on_dir_done(now, dir, result, fx),
            OpKind::Sync => self.on_synced(op.seq, result, fx),
            OpKind::BlockRead => {
                let number = self.number();
                let next = self.block_reads.on_read(op.seq, result, number);
                self.on_block(now, next, fx);
            }
            OpKind::Checkpoint(dir) => self.on_checkpoint_done(now, dir, op.seq, result, fx),
            OpKind::Removal(dir) => self.on_removed(dir, result, fx),
            OpKind::Room(dir) => self.on_space(now, dir, op.seq, &result, fx),
            OpKind::GroupRead => self.on_loader_bytes(now, op.seq, result, fx),
            // Nobody waits for a file to be closed.
            OpKind::Close | OpKind::Aside => {}
            OpKind::Relocation => self.on_relocation_done(now, result, fx),
            OpKind::Validation | OpKind::Compaction => panic!("X1: a job ends with its product"),
        }
    }

    fn on_product(&mut self, now: Now, op: Op, product: LogProduct, fx: &mut Effects<Shard>) {
        match product {
            LogProduct::Validated(validated) => self.on_validated(now, op.seq, validated, fx),
            LogProduct::Times(times) => {
                let times = times.map_err(|why| why.to_string());
                let next = self.block_reads.on_times(op.seq, times);
                self.on_block(now, next, fx);
            }
            product @ (LogProduct::Mapped(_) | LogProduct::Filtered(_)) => {
                self.on_cleaner_product(op.seq, product, fx);
            }
        }
    }

    /// The next number for an operation of the shard's own.
    fn number(&mut self) -> u64 {
        self.counts.numbers += 1;
        self.counts.numbers
    }

    fn disk(&mut self, kind: OpKind, number: u64, what: DiskOp, fx: &mut Effects<Shard>) {
        fx.disk(kind.owner().op(number), what);
    }

    fn work(&mut self, kind: OpKind, number: u64, job: LogJob, fx: &mut Effects<Shard>) {
        fx.work(kind.owner().op(number), job);
    }

    /// Panics when an invariant does not hold.
    pub fn check(&self) {
        for (slot, partition) in self.partitions.iter() {
            self.check_partition(slot, partition);
        }
        let opening = self
            .partitions
            .iter()
            .filter(|(_, partition)| partition.opening)
            .count();
        assert_eq!(opening, self.opener.opening(), "the opener counts");
        self.check_dirs();
    }

    fn check_partition(&self, slot: u32, partition: &partition::Partition) {
        if let Some(replica) = partition.replica() {
            replica.check();
            if let Some(coordinator) = &partition.coordinator {
                coordinator.check(replica.log().assigned());
            }
        }
        let holder = self.directories.owners.get(&partition.dir_name);
        let named = matches!(partition.stage, partition::Stage::Named);
        assert!(named || holder == Some(&slot), "E2: {}", partition.dir_name);
        assert!(
            partition.leaving || self.by_id.get(&partition.id) == Some(&slot),
            "E2: {:?}",
            partition.id
        );
    }

    fn check_dirs(&self) {
        for dir in &self.dirs {
            dir.check();
        }
    }
}

impl Machine for Shard {
    type Command = ShardCommand;
    type Reply = ShardReply;
    type Job = LogJob;

    fn step(&mut self, now: Now, event: Event<Shard>, fx: &mut Effects<Shard>) {
        match event {
            Event::Command(ask) => self.asked(now, ask, fx),
            Event::Done(op, Ok(Output::Disk(output))) => self.on_disk(now, op, Ok(output), fx),
            Event::Done(op, Err(fault)) => self.on_disk(now, op, Err(fault), fx),
            Event::Done(op, Ok(Output::Product(product))) => self.on_product(now, op, product, fx),
            // A shard has no connections.
            Event::Opened(..) | Event::Received(..) | Event::Sent(..) | Event::Closed(..) => {}
        }
    }

    fn settle(&mut self, now: Now, fx: &mut Effects<Shard>) {
        self.expire(now, fx);
        self.follow_image(now, fx);
        self.count_orphans(fx);
        self.open_some(now, fx);
        self.clean_some(now, fx);
        self.retain_some(now, fx);
        self.load_some(now, fx);
        self.coordinate_some(now, fx);
        self.judge_some(now, fx);
        self.settle_dirty(now, fx);
        self.relocate_some(now, fx);
        self.fetch_some(fx);
        self.checkpoint_some(now, fx);
        self.stop_some(now, fx);
        self.tell_places(now, fx);
        self.tell_startup_report(fx);
        self.trim_tails();
    }

    fn deadline(&self) -> Option<Time> {
        let at_once = !self.schedule.dirty.is_empty()
            || (self.stage == Stage::Running && self.changes.any())
            || (self.can_open())
            || self.counts_orphans()
            || self.retention_goes_on()
            || self.cleaner_goes_on()
            || self.coordinators_go_on()
            || self.judges()
            || self.fetch_goes_on()
            || self.relocation_goes_on()
            || self.checkpoint_goes_on()
            || self.stop_goes_on();
        if at_once {
            Some(Time::ZERO)
        } else {
            self.schedule.timers.next()
        }
    }

    fn inspect(&self, out: &mut dyn Inspect) {
        let number = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        out.gauge("ottla_replicas", &[], number(self.partitions.len()));
        out.gauge("ottla_replicas_opening", &[], number(self.opener.opening()));
        out.gauge("ottla_tickets_waiting", &[], number(self.tickets.len()));
        out.gauge("ottla_tail_cache_bytes", &[], number(self.tail.bytes()));
        out.gauge(
            "ottla_block_cache_bytes",
            &[],
            number(self.block_reads.bytes()),
        );
        out.gauge(
            "ottla_blocks_coming",
            &[],
            number(self.block_reads.coming()),
        );
        out.gauge(
            "ottla_syncs_in_flight",
            &[],
            number(self.in_flight.count(OpKind::Sync)),
        );
        out.gauge("ottla_files_let_go", &[], number(self.files_to_close.len()));
        let full = self.dirs.iter().filter(|dir| dir.full.is_some()).count();
        out.gauge("ottla_log_dirs_full", &[], number(full));
        out.counter("ottla_batches_appended_total", &[], self.counts.appends);
        out.counter("ottla_syncs_total", &[], self.counts.syncs);
        self.inspect_health(out);
        self.inspect_topics(out);
    }
}
