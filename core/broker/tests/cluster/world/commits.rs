//! What members of the group committed and were given. Offsets only grow, whoever commits. It judges:
//! - no commit that was acknowledged goes back: who asks afterwards is told it or a later one, or one of which nothing was heard;
//! - in a generation a partition is one member's.

use std::collections::{BTreeMap, BTreeSet};

/// A commit of one partition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Mark {
    pub partition: i32,
    pub offset: i64,
}

/// All of them.
#[derive(Default)]
pub struct Commits {
    last: i64,
    acknowledged: BTreeMap<i32, i64>,
    /// They may come late, or never.
    lost: BTreeSet<i64>,
    /// Whose a partition is in a generation.
    given: BTreeMap<(i32, i32), usize>,
    /// In which generation members are.
    pub generations: BTreeMap<usize, i32>,
}

impl Commits {
    pub fn next(&mut self, partition: i32) -> Mark {
        self.last += 1;
        let offset = self.last;
        Mark { partition, offset }
    }

    pub fn answered(&mut self, mark: Mark, code: i16) {
        if code == 0 {
            self.acknowledged.insert(mark.partition, mark.offset);
        } else {
            self.lost(mark);
        }
    }

    pub fn lost(&mut self, mark: Mark) {
        self.lost.insert(mark.offset);
    }

    /// What who asks from now on is told at least.
    pub fn least(&self, partition: i32) -> i64 {
        self.acknowledged.get(&partition).copied().unwrap_or(-1)
    }

    /// Whether nothing was heard of this commit: it may be stored after later ones.
    pub fn may_be_late(&self, offset: i64) -> bool {
        self.lost.contains(&offset)
    }

    pub fn shown(&self, partition: i32, least: i64, offset: i64) -> Result<(), String> {
        match offset >= least || self.may_be_late(offset) {
            true => Ok(()),
            false => Err(format!(
                "{least} was committed for partition {partition}, and then it was {offset}"
            )),
        }
    }

    /// A member was told what is its own.
    pub fn given(
        &mut self,
        generation: i32,
        member: usize,
        partitions: &[i32],
    ) -> Result<(), String> {
        self.generations.insert(member, generation);
        for partition in partitions {
            let owner = *self.given.entry((generation, *partition)).or_insert(member);
            if owner != member {
                return Err(format!(
                    "in generation {generation} partition {partition} is {owner}'s and {member}'s"
                ));
            }
        }
        Ok(())
    }

    /// All who are in are of one generation.
    pub fn agree(&self) -> bool {
        self.generations.values().collect::<BTreeSet<_>>().len() < 2
    }
}
