//! Parks queries until their data is available, and fails all waiters when the partition can no
//! longer respond.

use ottla_machine::{Effects, Now, Offset};
use ottla_protocol::ErrorCode;

use crate::partition::Wait;
use crate::partition::read::refused;
use crate::question::{Asked, Asker};
use crate::{Shard, ShardReply, limits};

impl Shard {
    pub(crate) fn park(
        &mut self,
        slot: u32,
        wait: Wait,
        mut asked: Asked,
        fx: &mut Effects<Shard>,
    ) {
        let partition = &mut self.partitions[slot];
        if partition.parked.len() >= limits::PARKED {
            let error = ErrorCode::NotLeaderOrFollower;
            return self.answer(asked.asker, refused(error, None), fx);
        }
        if let Asker::Now(ticket) = asked.asker {
            asked.asker = Asker::Waits(self.tickets.park(ticket));
        }
        partition.parked.push((wait, asked));
    }

    /// Asks those again whose wait is over.
    pub(crate) fn ask_again(
        &mut self,
        now: Now,
        slot: u32,
        over: impl Fn(Wait) -> bool,
        fx: &mut Effects<Shard>,
    ) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its topic was deleted: nobody waits
        };
        let ready: Vec<Asked> = (partition.parked)
            .extract_if(.., |(wait, _)| over(*wait))
            .map(|(_, asked)| asked)
            .collect();
        for asked in ready {
            self.ask(now, asked, fx);
        }
    }

    /// Everybody at this replica is refused: producers, readers, watchers.
    pub(crate) fn fail_waiters(&mut self, slot: u32, error: ErrorCode, fx: &mut Effects<Shard>) {
        let partition = &mut self.partitions[slot];
        let mut released = Vec::new();
        if let Some(replica) = partition.replica_mut() {
            replica.refuse(error, &mut released);
        }
        let parked = std::mem::take(&mut partition.parked);
        let watches = partition.watches.all();
        self.end_coordinator(slot, fx);
        for released in released {
            self.release(released, Offset(-1), fx);
        }
        self.refuse_writes(slot, error, fx);
        for (_, asked) in parked {
            self.answer(asked.asker, refused(error, None), fx);
        }
        for key in watches {
            fx.reply(ShardReply::Ready(key));
        }
    }

    /// Whoever asks now is better served elsewhere; who waits for a write or a flush is answered by the log's end.
    pub(crate) fn fail_questions(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its topic was deleted before its turn came
        };
        let parked = std::mem::take(&mut partition.parked);
        self.refuse_writes(slot, ErrorCode::NotLeaderOrFollower, fx);
        for (_, asked) in parked {
            let answer = refused(ErrorCode::NotLeaderOrFollower, None);
            self.answer(asked.asker, answer, fx);
        }
    }
}
