//! Chooses what happens to unsynced changes in a power loss.

use ottla_machine::Rng;
use ottla_media::{Fate, SECTOR, Unsynced};

/// Returns fates for `Media::power_cut`. With `subset` 0 nothing survives, and with 1 everything
/// does. Otherwise each change survives intact with probability `subset` / 6, and the rest are
/// lost, torn or corrupted.
pub fn fates(subset: u64, rng: &mut Rng) -> impl FnMut(Unsynced) -> Fate {
    move |what| match subset {
        0 => Fate::Old,
        1 => Fate::New,
        odds if rng.below(6) < odds => Fate::New,
        _ if rng.below(2) == 0 => Fate::Old,
        _ => in_between(what, rng),
    }
}

/// Chooses what a failed write leaves of one sector.
pub(crate) fn torn(rng: &mut Rng) -> Fate {
    match rng.below(6) {
        0 | 1 => Fate::Old,
        2 => Fate::Torn(rng.below(SECTOR) as u16),
        3 => Fate::TornFrom(rng.below(SECTOR) as u16),
        _ => Fate::New,
    }
}

fn in_between(what: Unsynced, rng: &mut Rng) -> Fate {
    match what {
        Unsynced::Names(_) => Fate::Old,
        Unsynced::Length { least, most, .. } => Fate::Length(least + rng.below(most - least + 1)),
        Unsynced::Sector(..) => match rng.below(5) {
            0 => Fate::Torn(rng.below(SECTOR) as u16),
            1 => Fate::TornFrom(rng.below(SECTOR) as u16),
            2 => Fate::Earlier(rng.below(4) as u32),
            3 => Fate::Zero,
            _ => Fate::Garbage(rng.next_u64()),
        },
    }
}
