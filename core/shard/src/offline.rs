//! Takes a log directory offline after the first `Broken` fault in it, or after any failed Sync.
//!
//! - H3: no further operation is emitted for the directory. In particular, the failed Sync is not
//!   retried.

use ottla_machine::{Effects, sometimes};

use crate::{Shard, ShardReply};

impl Shard {
    /// Takes a log directory offline. Its partitions settle, a slice at a time, and refuse everybody who waits; whoever asks meanwhile is
    /// refused at once. The owner knows what it is called, and tells the operator.
    pub(crate) fn offline(&mut self, at: usize, why: String, fx: &mut Effects<Shard>) {
        let Some(dir) = self.dirs.get_mut(at).filter(|dir| !dir.offline) else {
            return;
        };
        sometimes!(fx, "a log directory went offline");
        dir.offline = true;
        let dir = dir.dir;
        fx.reply(ShardReply::Offline(dir, why));
        let there = self
            .partitions
            .iter()
            .filter(|(_, partition)| partition.dir == at);
        let there: Vec<u32> = there.map(|(slot, _)| slot).collect();
        for slot in there {
            self.mark_dirty(slot);
        }
        self.started(fx);
    }
}
