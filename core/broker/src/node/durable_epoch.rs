//! In a cluster, records the broker epoch in each log directory to assert that everything that this
//! incarnation acknowledges is synced (`log.flush.on.ack`). After a crash the broker registers with
//! that epoch, and may lead the partitions it was in sync for, as after a clean shutdown (KIP-966).
//! Topics with `flush.on.ack=false` are the exception; see [`ottla_controller::AFTER_CRASH`].
//!
//! Nothing waits for these files. One holds an older epoch if the incarnation ends before the write
//! or acknowledges unsynced data. The controller treats that as an unclean shutdown, as it does when
//! the files disagree (`epoch_claim`). A backup from the last epoch would count as clean, so the
//! operator must delete its file when restoring it.

use bytes::Bytes;
use ottla_log::{Progress, Rewrite};
use ottla_machine::{Dir, DiskOutput, Emit, Fault, Name, Op, Owner, sometimes};

use super::{BROKER_FILES, Broker, NodeState};
use crate::log_dirs::boot::{clean_shutdown, epoch_claim};

/// The owner of the writes' operations.
pub(super) const OWNER: Owner = Owner {
    part: BROKER_FILES,
    slot: 0,
    generation: 0,
};

/// The state of the files' writes.
#[derive(Clone, Default)]
pub(super) struct DurableEpoch {
    /// The last broker epoch that was handled, and the number of online log directories then.
    handled: (i64, usize),
    rewrites: Vec<(Dir, Rewrite)>,
    next_seq: u64,
}

impl DurableEpoch {
    /// The log directory of an operation, if it belongs to one of the writes.
    pub fn dir_of(&self, op: Op) -> Option<Dir> {
        let (dir, _) = self.rewrites.iter().find(|(_, it)| it.owns(op.seq))?;
        (op.owner == OWNER).then_some(*dir)
    }
}

impl Broker {
    /// Starts writing the files when the broker has a new epoch, under which it has acknowledged
    /// nothing yet. Repeats that when a directory has failed, so that the others count without it.
    pub(super) fn write_durable_epoch(&mut self, fx: &mut impl Emit) {
        let epoch = self
            .metadata_node
            .as_ref()
            .map_or(0, |it| it.broker_epoch());
        let runs = matches!(self.state, NodeState::Opening | NodeState::Serving) && epoch > 0;
        let current = (epoch, self.dirs.len());
        let writer = &mut self.durable_epoch;
        if !runs || current == writer.handled || !writer.rewrites.is_empty() {
            return;
        }
        writer.handled = current;
        let start = self.start.as_ref().expect("the broker has started");
        if !start.quorum.is_multi_node() || !start.settings.is("log.flush.on.ack") {
            return;
        }
        let name = Name::new(clean_shutdown::DURABLE_EPOCH_FILE)
            .expect("the broker's file names are valid");
        let online = self.dirs.iter().map(|(_, id)| *id);
        let bytes = Bytes::from(epoch_claim::print(epoch, online));
        for (dir, _) in &self.dirs {
            let rewrite = Rewrite::begin(
                OWNER,
                writer.next_seq,
                *dir,
                name.clone(),
                bytes.clone(),
                &mut self.names,
                fx,
            );
            writer.rewrites.push((*dir, rewrite));
            writer.next_seq += Rewrite::SEQS;
        }
    }

    /// Handles a completion of a write. If the write fails, the older claim stays in the file.
    pub(super) fn on_durable_epoch_written(
        &mut self,
        op: Op,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) {
        let rewrites = &mut self.durable_epoch.rewrites;
        let Some(at) = rewrites.iter().position(|(_, it)| it.owns(op.seq)) else {
            return; // a failed write has closed its file
        };
        let (_, rewrite) = &mut rewrites[at];
        if rewrite.on_done(op.seq, result, fx) != Progress::Pending {
            sometimes!(fx, "the durable broker epoch was written");
            rewrites.remove(at);
        }
    }
}
