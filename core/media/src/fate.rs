//! The possible outcomes of a power failure for unsynced data, and their effects on a sector.

use crate::Node;

/// The sector size in bytes: the unit that a power failure preserves, loses or tears.
pub const SECTOR: u64 = 512;

pub(crate) type Sector = [u8; SECTOR as usize];

/// An unsynced change. In a power failure, the caller decides the fate of each one independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced {
    /// The contents of the sector with this index in a file.
    Sector(Node, u64),
    /// The length of a file.
    Length {
        /// The file.
        node: Node,
        /// The smallest length since the durable state.
        least: u64,
        /// The largest length since the durable state.
        most: u64,
    },
    /// A directory change: a creation, removal or rename. The index counts from the oldest one.
    Names(u64),
}

/// The outcome of a power failure for an unsynced change. A fate that does not apply to the kind of
/// change is treated as [`Fate::Old`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The change is lost, and the durable state remains.
    Old,
    /// The change survives as it is in the cache.
    New,
    /// For sectors: an earlier version, which was overwritten before it was synced. The index is
    /// taken modulo the number of retained versions.
    Earlier(u32),
    /// For sectors: this many leading bytes are new, and the rest are old.
    Torn(u16),
    /// For sectors: this many leading bytes are old, and the rest are new.
    TornFrom(u16),
    /// For sectors: bytes beyond the smallest length since the durable state are zero, and the rest
    /// are old.
    Zero,
    /// For sectors: like `Zero`, but with stale data generated from this seed instead of zeros.
    Garbage(u64),
    /// For lengths: this length, clamped between the smallest and the largest.
    Length(u64),
}

/// The candidate contents of one sector.
pub(crate) struct Choices<'a> {
    pub(crate) old: &'a Sector,
    pub(crate) new: &'a Sector,
    pub(crate) earlier: &'a dyn Fn(u32) -> Option<Sector>,
    /// The position from which the sector may contain zeros or stale data.
    pub(crate) unsure: usize,
}

impl Fate {
    /// The contents of the sector after the power failure.
    pub(crate) fn of(self, choices: Choices<'_>) -> Sector {
        let Choices { old, new, .. } = choices;
        let mut left = *old;
        match self {
            Fate::Old | Fate::Length(_) => {}
            Fate::New => left = *new,
            Fate::Earlier(nth) => left = (choices.earlier)(nth).unwrap_or(left),
            Fate::Torn(_) | Fate::TornFrom(_) => {
                let fresh = self.fresh();
                left[fresh.clone()].copy_from_slice(&new[fresh]);
            }
            Fate::Zero => left[choices.unsure..].fill(0),
            Fate::Garbage(seed) => stale(seed, &mut left[choices.unsure..]),
        }
        left
    }

    /// The range of new bytes in a sector, when each byte must be either old or new.
    pub(crate) fn fresh(self) -> std::ops::Range<usize> {
        let whole = SECTOR as usize;
        match self {
            Fate::New => 0..whole,
            Fate::Torn(first) => 0..whole.min(first.into()),
            Fate::TornFrom(first) => whole.min(first.into())..whole,
            _ => 0..0,
        }
    }
}

/// Fills `into` with pseudorandom bytes from SplitMix64.
fn stale(seed: u64, into: &mut [u8]) {
    let mut state = seed;
    for bytes in into.chunks_mut(8) {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = state;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^= word >> 31;
        bytes.copy_from_slice(&word.to_le_bytes()[..bytes.len()]);
    }
}
