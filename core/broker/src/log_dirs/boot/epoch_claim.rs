//! Decides whether a starting node still has everything that it acknowledged in its last broker
//! epoch. Log directories fail, disappear and return independently, so one of them cannot tell. Each
//! stores a [`Claim`], and the node reports the epoch only if they agree.
//!
//! | The metadata directory | The other directories must |
//! |---|---|
//! | `Stopped` | all be `Stopped` in that epoch, because its marker was written last |
//! | `Synced` | be exactly the listed ones, and all have that epoch |
//!
//! After a clean shutdown, the metadata shows which replicas were in an absent directory. A crash
//! may have interrupted the report of a move, so an absent directory could have had any of them.
//!
//! A directory that is rolled back within one epoch has the same claim as before. Only the
//! comparison with other replicas notices that.

use ottla_protocol::Uuid;
use serde::{Deserialize, Serialize};

/// What a log directory asserts about its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// The node has shut down cleanly in this broker epoch.
    Stopped(i64),
    /// The node syncs what it acknowledges in this broker epoch, in the directories with these ids.
    Synced(i64, Vec<String>),
}

/// The contents of [`DURABLE_EPOCH_FILE`](super::clean_shutdown::DURABLE_EPOCH_FILE). A corrupt key
/// must not turn it into a clean shutdown marker, so unknown fields are errors.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Stored {
    version: i32,
    broker_epoch: i64,
    /// Absent in a renamed clean shutdown marker. Releases up to 0.4.0 also omit it, on nodes with
    /// one log directory.
    directories: Option<Vec<String>>,
}

impl Claim {
    /// Returns `None` if the file is malformed.
    pub fn parse(bytes: &[u8]) -> Option<Claim> {
        let stored: Stored = serde_json::from_slice(bytes).ok()?;
        Some(match stored.directories {
            Some(ids) => Claim::Synced(stored.broker_epoch, ids),
            None => Claim::Stopped(stored.broker_epoch),
        })
    }

    /// The broker epoch to register with, if `self` is the claim of the metadata directory. `others`
    /// are those of the other directories that were readable and not new.
    pub fn agreed_epoch(
        &self,
        others: &[Option<Claim>],
        online: impl Iterator<Item = Uuid>,
    ) -> Option<i64> {
        let (Claim::Stopped(epoch) | Claim::Synced(epoch, _)) = *self;
        if matches!(self, Claim::Synced(_, ids) if *ids != sorted(online)) {
            return None;
        }
        // A crash may have interrupted the writing of the markers.
        let agrees = |other: &Claim| other == self || *other == Claim::Stopped(epoch);
        let all_agree = others.iter().all(|it| it.as_ref().is_some_and(agrees));
        all_agree.then_some(epoch)
    }
}

/// The file's bytes for a [`Claim::Synced`].
pub(crate) fn print(broker_epoch: i64, online: impl Iterator<Item = Uuid>) -> Vec<u8> {
    serde_json::to_vec(&Stored {
        version: 0,
        broker_epoch,
        directories: Some(sorted(online)),
    })
    .expect("numbers and strings have a JSON form")
}

/// The order of `log.dirs` may change between runs.
fn sorted(ids: impl Iterator<Item = Uuid>) -> Vec<String> {
    let mut ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    ids.sort_unstable();
    ids
}

#[cfg(test)]
mod tests {
    use super::super::clean_shutdown;
    use super::*;

    const IDS: [Uuid; 2] = [Uuid([7; 16]), Uuid([8; 16])];

    #[test]
    fn earlier_releases_read_the_epoch() {
        assert_eq!(clean_shutdown::parse(&print(13, IDS.into_iter())), Some(13));
    }

    #[test]
    fn no_flipped_bit_hides_a_missing_directory() {
        let intact = print(13, IDS.into_iter());
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let online = IDS.into_iter().take(1);
            let epoch = Claim::parse(&bytes).and_then(|it| it.agreed_epoch(&[], online));
            assert_eq!(epoch, None, "bit {bit}");
        }
    }
}
