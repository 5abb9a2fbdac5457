//! The data directories in `tests/vectors/kafka-4.3.1`, and the output of Kafka's tools for them.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;

use flate2::read::GzDecoder;

/// File contents by their path relative to the data directory.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The names of the two directories: after a clean shutdown, and after more writes and SIGKILL.
pub const EXPECTED: [&str; 2] = ["clean", "crashed"];

const VECTORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../vectors/kafka-4.3.1");

/// Unpacks one of the directories. Panics if its archive is missing.
pub fn recorded(which: &str) -> Files {
    let path = format!("{VECTORS}/datadir-{which}.tar.gz");
    let file = fs::File::open(&path).unwrap_or_else(|why| panic!("{path}: {why}"));
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let mut files = Files::new();
    for entry in archive.entries().expect("the archive is a tar file") {
        let mut entry = entry.expect("the tar entry is valid");
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let path = entry
            .path()
            .expect("the path is valid")
            .to_string_lossy()
            .into_owned();
        let mut bytes = Vec::new();
        entry
            .read_to_end(&mut bytes)
            .expect("the entry is readable");
        let path = path
            .strip_prefix("data/")
            .expect("every file is below data/");
        files.insert(path.to_owned(), bytes);
    }
    files
}

/// Reads the output of Kafka's tools from a file in `expected-<which>`.
pub fn expected(which: &str, file: &str) -> String {
    let path = format!("{VECTORS}/expected-{which}/{file}");
    fs::read_to_string(&path).unwrap_or_else(|why| panic!("{path}: {why}"))
}
