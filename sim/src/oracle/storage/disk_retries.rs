//! A node backs off while its disk is full. It does not answer each failure with the next attempt.
//!
//! Such a loop ends with the fault and loses nothing, but it spins while its requests wait.

use std::collections::BTreeMap;

use ottla_machine::Owner;

use crate::oracle::{Verdict, require};

const NAME: &str = "disk-retries";
/// A log may have a backlog of index files, and gives up one after the other.
const MOST_FAILURES: u32 = 500;

/// The chains of disk operations of one node that have met a full disk. In a chain, each completion
/// makes its owner issue another operation in the same turn.
#[derive(Clone, Debug, Default)]
pub struct DiskRetries {
    chains: BTreeMap<Owner, Chain>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Chain {
    failures: u32,
    /// Whether an operation has followed the last completion.
    continues: bool,
}

impl DiskRetries {
    /// An operation has completed, perhaps because the disk is full.
    pub fn on_done(&mut self, owner: Owner, is_full: bool) {
        if is_full {
            self.chains.entry(owner).or_default().failures += 1;
        }
        if let Some(chain) = self.chains.get_mut(&owner) {
            chain.continues = false;
        }
    }

    /// The node has issued a disk operation.
    pub fn on_issued(&mut self, owner: Owner) {
        if let Some(chain) = self.chains.get_mut(&owner) {
            chain.continues = true;
        }
    }

    /// Ends a turn.
    pub fn check(&mut self) -> Verdict {
        if self.chains.is_empty() {
            return Ok(());
        }
        self.chains.retain(|_, chain| chain.continues);
        self.chains.iter().try_for_each(|(owner, chain)| {
            require!(
                chain.failures < MOST_FAILURES,
                "{owner:?} has met a full disk {MOST_FAILURES} times without a backoff"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskRetries, MOST_FAILURES, Owner, Verdict};
    use crate::oracle::rig::{fires, passes};

    const OWNER: Owner = Owner {
        part: 1,
        slot: 2,
        generation: 3,
    };

    fn retry(backs_off: bool) -> Verdict {
        let mut retries = DiskRetries::default();
        (0..MOST_FAILURES).try_for_each(|_| {
            retries.on_done(OWNER, true);
            if backs_off {
                retries.check()?;
            }
            retries.on_issued(OWNER);
            retries.check()
        })
    }

    #[test]
    fn retries_must_wait_for_a_later_turn() {
        passes(retry(true));
        fires(retry(false), "without a backoff");
    }
}
