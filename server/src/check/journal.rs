//! Checks whether the segments of a log directory have everything that its journal has.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use ottla_journal::format::{DIRECTORY, Entry, FILES, entries};

use super::findings::Findings;

/// Reports the segments that are incomplete until the journal is replayed.
pub fn check(dir: &Path, findings: &mut Findings) {
    let mut incomplete = BTreeSet::new();
    for name in FILES {
        let path = format!("{DIRECTORY}/{name}");
        match fs::read(dir.join(&path)) {
            Ok(bytes) => {
                let missing = entries(bytes.into()).into_iter();
                let missing = missing.filter(|entry| is_missing(dir, entry));
                incomplete.extend(missing.map(|entry| entry.path));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => findings.error(path, None, format!("cannot read it: {error}")),
        }
    }
    if let Some(first) = incomplete.first() {
        let text = format!(
            "only the journal has the latest records of {} of the segments, such as {first}. Start \
             and stop Ottla on this directory to replay it, before you repair or copy any file or \
             start Kafka",
            incomplete.len()
        );
        findings.note(DIRECTORY, None, text);
    }
}

/// Whether a segment lacks the entry's bytes. The check of its partition reports one that cannot be
/// read.
fn is_missing(dir: &Path, entry: &Entry) -> bool {
    let mut found = vec![0; entry.data.len()];
    let read = |file: File| -> io::Result<()> { file.read_exact_at(&mut found, entry.at) };
    match File::open(dir.join(&entry.path)).and_then(read) {
        Ok(()) => found != entry.data,
        Err(error) => matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::NotFound),
    }
}
