//! Simulates a power loss after individual file operations of a short run: a sample normally, and
//! all of them nightly. Each unsynced operation is kept or discarded at random. A broker on the
//! result must serve everything that had been acknowledged.
//!
//! With `log.flush.on.ack=false`, the same test must detect a loss, which proves that it can fail.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_io::{Files, Host, Memory, MemoryFiles, Recording, RecordingFiles};
use ottla_machine::Rng;
use ottla_media::{Fate, Media};
use ottla_testdisk::{sample, seed};
use tempfile::TempDir;

use crate::client::{Client, Place};
use crate::durability::{Acked, Ledger, Producer, lost, rng};
use crate::embedded::{Embedded, ROOT};

/// The number of subsets of unsynced operations to try after each operation.
const SUBSETS: usize = 8;

/// The number of power losses that a normal test run tries.
const CUTS: usize = 150;

/// A broker on files of which every call is recorded; the folder that they lie in.
pub fn recorded(
    host: &Host,
    name: &'static str,
    settings: &[(&str, &str)],
) -> (Embedded, Recording, TempDir) {
    let dir = TempDir::new().expect("a directory");
    let files = RecordingFiles::open(name, vec![(ROOT, dir.path().into())]);
    let files = files.expect("a directory");
    let recording = files.recording();
    recording.keep_steps();
    let broker = Embedded::start(host, Box::new(files), settings, 1);
    (broker, recording, dir)
}

/// The disk after a power loss, with a random subset of the unsynced operations.
pub fn left(media: &Media, mut draws: Rng) -> Box<dyn Files + Send> {
    let mut left = media.clone();
    left.power_cut(|_| match draws.below(2) {
        0 => Fate::Old,
        _ => Fate::New,
    });
    let memory = Memory::new(left);
    let files = MemoryFiles::open(&memory, vec![(ROOT, ROOT.0.to_string())]);
    Box::new(files.expect("a disk"))
}

struct Steps {
    /// What had been promised after so many calls.
    promised: Vec<(usize, Ledger)>,
    /// The number of operations after which a topic's deletion was requested.
    deleting: usize,
    /// The disk after each call.
    media: Vec<Media>,
}

fn stepwise(host: &Host, rng: &Rng, settings: &[(&str, &str)]) -> Steps {
    let (broker, recording, _dir) = recorded(host, "steps", settings);
    let mut client = Client::connect(broker.address);
    let configs = [("internal.segment.bytes", "5000")];
    let mut ledger = Ledger::default();
    let mut promised = Vec::new();
    for name in ["one", "two"] {
        let id = client.create_topic(name, 1, &configs).expect("made");
        ledger.topics.push((name.to_owned(), id, 1));
        promised.push((recording.steps_kept(), ledger.clone()));
    }
    let mut producer = Producer {
        id: Some(client.init_producer_id()),
        client,
        rng: rng.child(1),
        number: 0,
        sequences: BTreeMap::new(),
        sent: 0,
    };
    for _ in 0..12 {
        let batches = producer.draw(&ledger.topics);
        let wire: Vec<(Place, Bytes)> = batches
            .iter()
            .map(|(place, _, bytes)| (place.clone(), bytes.clone()))
            .collect();
        let asked = producer.client.produce(-1, &wire);
        let mut told = producer.client.produced(asked);
        for (place, values, _) in batches {
            let (error, base) = told.remove(&place).expect("an answer for each");
            assert_eq!(error, 0, "{place:?}");
            let acked = Acked {
                place,
                base,
                values,
            };
            ledger.acked.push(acked);
        }
        promised.push((recording.steps_kept(), ledger.clone()));
    }
    let deleting = recording.steps_kept();
    assert_eq!(producer.client.delete_topic("two"), 0);
    ledger.topics.pop();
    ledger.deleted.push("two".to_owned());
    ledger.acked.retain(|acked| acked.place.0 != "two");
    promised.push((recording.steps_kept(), ledger));
    broker.stop();
    Steps {
        promised,
        deleting,
        media: recording.take_steps(),
    }
}

/// The losses after each operation, and the total number of acknowledged batches.
fn lost_by_steps(
    name: &str,
    settings: &[(&str, &str)],
    cuts: usize,
) -> (Vec<(usize, String)>, usize) {
    let host = Host::start(name).expect("a thread");
    let rng = rng(seed(name));
    let steps = stepwise(&host, &rng.child(0), settings);
    assert!(steps.media.len() > 100, "{} calls", steps.media.len());
    let (mut all, mut kept) = (Vec::new(), 0);
    for cut in sample(steps.media.len() * SUBSETS, cuts) {
        let number = cut / SUBSETS + 1;
        let mut promised = steps.promised.iter().rev();
        let promised = promised.find(|(told, _)| *told <= number);
        let ledger = promised.map(|(_, ledger)| ledger.clone());
        let ledger = ledger.unwrap_or_default();
        // A topic whose deletion is in progress may be missing already.
        let excused = |lost: &String| number > steps.deleting && lost.contains("two");
        let files = left(&steps.media[number - 1], rng.child(1 + cut as u64));
        let lost = lost(&host, &ledger, files, settings);
        let lost = lost.into_iter().filter(|lost| !excused(lost));
        all.extend(lost.map(|lost| (number, lost)));
        kept += ledger.acked.len();
    }
    (all, kept)
}

#[test]
fn power_loss_after_any_file_operation_keeps_acknowledged_data() {
    let (lost, kept) = lost_by_steps("steps", &[], CUTS);
    assert!(
        lost.is_empty(),
        "{} lost: {:?}",
        lost.len(),
        &lost[..lost.len().min(20)]
    );
    assert!(kept > 0, "nothing had been promised");
}

#[test]
fn crash_points_detect_loss_without_flush_on_ack() {
    let (lost, _) = lost_by_steps("unflushed-steps", &[("log.flush.on.ack", "false")], 20);
    let acked = |lost: &(usize, String)| lost.1.starts_with("acknowledged");
    assert!(lost.iter().any(acked), "{lost:?}");
    assert!(
        !lost.iter().any(|(_, lost)| lost.starts_with("topic ")),
        "{lost:?}"
    );
}
