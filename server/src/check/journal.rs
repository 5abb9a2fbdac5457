//! Reports what a replay of a log directory's journal would restore, and what it would drop.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::Path;

use ottla_journal::format::{DIRECTORY, FILES, entries};
use ottla_journal::{Comparison, Mismatch, Run, Runs};

use super::findings::Findings;

/// Reports the segments that are incomplete until the journal is replayed, and those that it was
/// not written for. `was_clean` is whether the node's log directories have shutdown markers.
/// Returns the runs that complete the former, by the segment's path.
pub fn check(dir: &Path, was_clean: bool, findings: &mut Findings) -> BTreeMap<String, Vec<Run>> {
    let mut journal = read_journal(dir, findings);
    let (mut incomplete, mut replaced) = (BTreeMap::new(), Vec::new());
    while let Some((path, runs)) = journal.pop() {
        if was_clean {
            replaced.push((path, Mismatch::CleanShutdown));
            continue;
        }
        match compare(&dir.join(&path), runs) {
            Ok((missing, mismatch)) => {
                incomplete.extend(missing.map(|runs| (path.clone(), runs)));
                replaced.extend(mismatch.map(|it| (path, it)));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                replaced.push((path, Mismatch::Missing))
            }
            Err(error) => findings.error(path, None, format!("cannot read it: {error}")),
        }
    }
    if let Some((first, mismatch)) = replaced.first() {
        let text = format!(
            "the journal does not match {} of the segments, such as {first}: {mismatch}. The next \
             start drops its records for them. If you moved these files, move them back first. If \
             you copied a backup over this directory, restore it into an empty one instead",
            replaced.len()
        );
        findings.note(DIRECTORY, None, text);
    }
    if let Some(first) = incomplete.keys().next() {
        let text = format!(
            "only the journal has the latest records of {} of the segments, such as {first}. Start \
             and stop Ottla on this directory to replay it, before you copy any file or start Kafka",
            incomplete.len()
        );
        findings.note(DIRECTORY, None, text);
    }
    incomplete
}

fn read_journal(dir: &Path, findings: &mut Findings) -> Runs {
    let mut runs = Runs::default();
    for (index, name) in FILES.iter().enumerate() {
        let path = format!("{DIRECTORY}/{name}");
        match fs::read(dir.join(&path)) {
            Ok(bytes) => {
                for entry in entries(bytes.into()) {
                    runs.add(index, entry);
                }
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => findings.error(path, None, format!("cannot read it: {error}")),
        }
    }
    runs
}

/// Returns the runs of a replay if it would change the segment, and why it would drop runs.
fn compare(segment: &Path, runs: Vec<Run>) -> io::Result<(Option<Vec<Run>>, Option<Mismatch>)> {
    let file = File::open(segment)?;
    let mut comparison = Comparison::new(runs, file.metadata()?.len());
    while let Some((at, len)) = comparison.next_read() {
        comparison.on_read(&read(&file, at, len.into())?);
    }
    let (runs, mismatch) = comparison.finish();
    let mut is_incomplete = false;
    for run in &runs {
        is_incomplete |= read(&file, run.at, run.data.len() as u64)? != run.data;
    }
    Ok((is_incomplete.then_some(runs), mismatch))
}

fn read(mut file: &File, at: u64, len: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(at))?;
    file.take(len).read_to_end(&mut bytes)?;
    Ok(bytes)
}
