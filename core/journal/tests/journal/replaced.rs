//! A replay restores whatever a power loss leaves of a segment, and changes no other file.

use ottla_journal::format::Entry;
use ottla_journal::{Comparison, Mismatch, Runs};
use ottla_machine::{DiskOp, File, Mode};
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::Disk;

use crate::rig::{Rig, contents, replay};

/// A segment with one batch for each letter. The batch of a capital letter bypasses the journal.
fn segment(letters: &str) -> Vec<u8> {
    let batch = |(base_offset, letter): (i64, u8)| {
        let mut builder = Builder::new(BuilderSettings {
            base_offset,
            ..BuilderSettings::default()
        });
        let len = if letter.is_ascii_uppercase() {
            1100 << 10
        } else {
            10
        };
        builder.append(0, None, Some(&vec![letter; len]), &[]);
        builder.finish()
    };
    (0..)
        .zip(letters.bytes())
        .map(batch)
        .collect::<Vec<_>>()
        .concat()
}

/// Writes three equal segments. The journal takes their small batches from the third on.
fn journaled(letters: &str) -> Rig {
    let mut rig = Rig::empty(0);
    let files: [File; 3] = std::array::from_fn(|index| {
        let dir = rig.directory(&format!("t-{index}"));
        rig.segment(dir, "0.log", Mode::Fresh)
    });
    for count in 0..letters.len() {
        let (at, all) = (
            segment(&letters[..count]).len(),
            segment(&letters[..=count]),
        );
        for file in files {
            rig.write(file, at, &all[at..]);
            rig.issue(DiskOp::Sync(file));
        }
        rig.run();
    }
    rig
}

/// Replaces one segment after a power loss, and returns it after the replay.
fn replayed_onto(rig: &mut Rig, replacement: &[u8]) -> Vec<u8> {
    let mut disk = Disk::over(rig.disk.media.durable_image());
    disk.media.unlink("t-0/0.log").unwrap();
    disk.put("t-0", "0.log", replacement);
    assert!(replay(&mut disk, &mut rig.rng, u64::MAX));
    let other = |disk: &Disk| contents(&disk.media, "t-1/0.log");
    assert!(other(&disk) == other(&rig.disk), "the others are restored");
    contents(&disk.media, "t-0/0.log").unwrap()
}

/// Compares a segment with entries that have no anchors, each given as its journal file and the
/// index of its batch in "abcde". Returns the number of runs to replay.
fn compare(entries: &[(usize, usize)], found: &[u8]) -> (usize, Option<Mismatch>) {
    let (mut runs, size) = (Runs::default(), segment("a").len());
    for (journal_file, batch) in entries {
        let entry = Entry {
            path: String::new(),
            at: (batch * size) as u64,
            data: segment("abcde")[batch * size..][..size].to_vec().into(),
            anchor: None,
        };
        runs.add(*journal_file, entry);
    }
    let mut comparison = Comparison::new(runs.pop().unwrap().1, found.len() as u64);
    while let Some((at, len)) = comparison.next_read() {
        let rest = found.get(at as usize..).unwrap_or_default();
        comparison.on_read(&rest[..rest.len().min(len as usize)]);
    }
    let (runs, mismatch) = comparison.finish();
    (runs.len(), mismatch)
}

#[test]
fn older_or_diverged_segment_is_left_unchanged() {
    let mut rig = journaled("abcde");
    for letters in [
        "", "a", "ax", "X", "abx", "abcdx", "abcxyz", "abcX", "vwxyz",
    ] {
        let other = segment(letters);
        assert!(replayed_onto(&mut rig, &other) == other, "{letters}");
    }
}

#[test]
fn segment_that_lacks_a_synced_write_between_entries_is_left_unchanged() {
    let mut rig = journaled("abcdEf");
    for letters in ["ab", "abc", "abcdX"] {
        let other = segment(letters);
        assert!(replayed_onto(&mut rig, &other) == other, "{letters}");
    }
    assert!(replayed_onto(&mut rig, &segment("abcdE")) == segment("abcdEf"));
}

#[test]
fn segment_that_is_torn_at_any_journaled_byte_is_restored() {
    let (mut rig, complete) = (journaled("abcd"), segment("abcd"));
    for at in segment("ab").len()..complete.len() {
        let mut torn = complete.clone();
        torn[at] ^= 0x11;
        assert_eq!(replayed_onto(&mut rig, &torn), complete, "{at}");
        assert_eq!(replayed_onto(&mut rig, &torn[..at]), complete, "{at}");
    }
}

#[test]
fn entries_without_anchors_leave_no_hole_and_overwrite_no_batch() {
    assert_eq!(compare(&[(0, 2)], &segment("ab")), (1, None));
    for letters in ["a", "abx", "aX"] {
        assert_eq!(compare(&[(0, 2)], &segment(letters)).0, 0, "{letters}");
    }
}

#[test]
fn older_generation_is_replayed_even_if_its_last_block_was_lost() {
    let durable = segment("ab");
    assert_eq!(compare(&[(0, 3), (1, 2)], &durable), (2, None));
    let hole = Mismatch::EndsBefore(segment("abcd").len() as u64);
    assert_eq!(compare(&[(0, 4), (1, 2)], &durable), (1, Some(hole)));
}
