//! Reports the problems of the metadata log, and builds the image against which the partition
//! directories are checked.

use std::path::Path;

use ottla_broker::MetaProperties;
use ottla_metadata::Image;

use super::RESTORE_META;
use super::findings::Findings;
use crate::data_directory::{META, METADATA_DIR};
use crate::metadata_log::{MetadataLog, Severity};

const REPAIR: &str = "`ottla log repair` repairs this without data loss";
const SALVAGE: &str = "the node cannot start; `ottla log repair` keeps the other records, or restore the directory from a backup";
const FETCH: &str = "the next start fetches the metadata from the other voters";

/// Checks the log and returns its image, or `None` if records are lost.
pub fn check(root: &Path, meta: Option<&MetaProperties>, findings: &mut Findings) -> Option<Image> {
    if !root.join(METADATA_DIR).is_dir() {
        let text = "the metadata log is missing, so Kafka would treat all partitions as stray; if another log directory has it, pass that one too; otherwise run `ottla log repair`, or restore the directory from a backup";
        findings.error(METADATA_DIR, None, text);
        return None;
    }
    let log = MetadataLog::read(root, meta);
    let log = log.inspect_err(|error| findings.error(METADATA_DIR, None, error));
    let log = log.ok()?;
    for problem in &log.problems {
        let remedy = match problem.severity {
            Severity::Note => {
                findings.note(&problem.file, problem.at, &problem.text);
                continue;
            }
            _ if log.has_peers() => FETCH,
            _ if log.lost.is_empty() => REPAIR,
            _ => SALVAGE,
        };
        let text = format!("{}; {remedy}", problem.text);
        findings.error(&problem.file, problem.at, text);
    }
    if let Some(why) = meta.and_then(|meta| log.contradiction(meta)) {
        findings.error(META, None, format!("{why}; {RESTORE_META}"));
    }
    log.lost.is_empty().then(|| log.replay.image().clone())
}
