//! Fuzz targets for all code that parses external input. Each is a function of arbitrary bytes.
//!
//! The `fuzz` workspace runs them under libFuzzer. The interesting inputs are stored in `corpus`,
//! and this crate's tests replay them. Every target checks three properties:
//!
//! - No input causes a panic.
//! - Memory use is bounded by the size of the input ([`Target::memory`]).
//! - A value that decodes and encodes again survives the round trip.
#![forbid(unsafe_code)]

mod batches;
mod client;
mod directory;
mod files;
mod http_input;
mod messages;
mod node;
mod offsets;
mod pki;
#[path = "../../../core/protocol/tests/protocol/recode.rs"]
mod recode;
mod record_input;
mod regexes;
mod remote;
mod requests;
mod sasl;
mod schemas;
mod session;
mod share;
mod share_state;

use std::path::PathBuf;
use std::sync::Once;

/// One fuzz target.
#[derive(Clone, Copy)]
pub struct Target {
    /// The name of the target and of its corpus file.
    pub name: &'static str,
    /// Runs one input.
    pub run: fn(&[u8]),
    /// The memory limit for an input of this length.
    pub memory: fn(usize) -> u64,
}

static ONCE: Once = Once::new();

/// All fuzz targets.
pub const TARGETS: &[Target] = &[
    Target {
        name: "message",
        run: messages::message,
        memory: |len| 4_096 + 96 * len as u64,
    },
    Target {
        name: "request",
        run: messages::request,
        memory: |len| 4_096 + 96 * len as u64,
    },
    Target {
        name: "metadata",
        run: messages::metadata,
        memory: |len| 65_536 + 1_024 * len as u64,
    },
    Target {
        name: "share-state",
        run: share_state::log,
        memory: |len| 65_536 + 1_024 * len as u64,
    },
    Target {
        name: "remote",
        run: remote::object,
        memory: |len| 65_536 + 64 * len as u64,
    },
    Target {
        name: "batch",
        run: batches::batch,
        memory: |len| batches::MEMORY + 64 * len as u64,
    },
    Target {
        name: "unpack",
        run: batches::decompressed,
        memory: |len| batches::MEMORY + 4 * len as u64,
    },
    Target {
        name: "offsets",
        run: offsets::file,
        memory: |len| 65_536 + 256 * len as u64,
    },
    Target {
        name: "record-input",
        run: record_input::text,
        // A CSV file can have a column for each byte.
        memory: |len| 65_536 + 512 * len as u64,
    },
    Target {
        name: "schema",
        run: schemas::schema,
        memory: |len| (128 << 20) + 4_096 * len as u64,
    },
    Target {
        name: "http-input",
        run: http_input::text,
        memory: |len| 65_536 + 256 * len as u64,
    },
    Target {
        name: "jks",
        run: pki::jks,
        memory: |len| 65_536 + 256 * len as u64,
    },
    Target {
        name: "pem",
        run: pki::pem,
        memory: |len| 65_536 + 256 * len as u64,
    },
    Target {
        name: "pkcs12",
        run: pki::pkcs12,
        memory: |len| 65_536 + 256 * len as u64,
    },
    Target {
        name: "name",
        run: pki::name,
        memory: |len| 4_096 + 128 * len as u64,
    },
    Target {
        name: "mapping",
        run: pki::mapping,
        memory: |len| (16 << 20) + 65_536 * len as u64,
    },
    Target {
        name: "regex",
        run: regexes::topic_regex,
        memory: |len| (4 << 20) + 2_048 * len as u64,
    },
    Target {
        name: "files",
        run: files::files,
        memory: |len| 65_536 + 256 * len as u64,
    },
    Target {
        name: "directory",
        run: directory::directory,
        memory: |len| (16 << 20) + 256 * len as u64,
    },
    Target {
        name: "boot",
        run: node::boot,
        memory: |len| (512 << 10) + 256 * len as u64,
    },
    Target {
        name: "connection",
        run: node::connection,
        memory: |len| (1 << 20) + 1_024 * len as u64,
    },
    Target {
        name: "session",
        run: session::session,
        memory: |_| 32 << 20,
    },
    Target {
        name: "share",
        run: share::share,
        memory: |len| 65_536 + 512 * len as u64,
    },
    Target {
        name: "client",
        run: client::client,
        memory: |_| client::MEMORY,
    },
    Target {
        name: "sasl",
        run: sasl::messages,
        memory: |len| 65_536 + 512 * len as u64,
    },
    Target {
        name: "jwt",
        run: sasl::jwt,
        memory: |len| 65_536 + 512 * len as u64,
    },
    Target {
        name: "jaas",
        run: sasl::jaas,
        memory: |len| 65_536 + 512 * len as u64,
    },
];

impl Target {
    /// Finds a target by name.
    pub fn named(name: &str) -> Option<Target> {
        TARGETS.iter().copied().find(|target| target.name == name)
    }

    /// Runs one input, and panics if it fails a check or exceeds the memory limit.
    pub fn check(&self, bytes: &[u8]) {
        // One-time initialization does not count against any input.
        ONCE.call_once(|| TARGETS.iter().for_each(|target| (target.run)(&[])));
        let memory = allocation_counter::measure(|| (self.run)(bytes));
        let most = (self.memory)(bytes.len());
        assert!(
            memory.bytes_max <= most,
            "target {} used {} bytes of memory for {} bytes of input; the limit is {most}",
            self.name,
            memory.bytes_max,
            bytes.len(),
        );
    }

    /// The corpus file, which has one hexadecimal input per line.
    pub fn corpus(&self) -> PathBuf {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("corpus");
        folder.join(self.name).with_extension("txt")
    }
}

/// Corrupts a file. The first input byte chooses whether to replace or overwrite it, and whether to
/// truncate it after the new data. To overwrite, the next two bytes give the position.
fn corrupted(file: &[u8], mut chooser: Chooser<'_>) -> Vec<u8> {
    let how = chooser.byte();
    let mut file = match how & 8 {
        0 => file.to_vec(),
        _ => Vec::new(),
    };
    let at = if file.is_empty() {
        0
    } else {
        chooser.below(file.len())
    };
    let rest = chooser.rest();
    let cut = how & 16 != 0;
    if file.len() < at + rest.len() || cut {
        file.resize(at + rest.len(), 0);
    }
    file[at..at + rest.len()].copy_from_slice(rest);
    file
}

/// Consumes bytes from the front of an input to make choices.
struct Chooser<'a>(&'a [u8]);

impl<'a> Chooser<'a> {
    /// The next byte, or 0 at the end of the input.
    fn byte(&mut self) -> u8 {
        match self.0.split_first() {
            Some((first, rest)) => {
                self.0 = rest;
                *first
            }
            None => 0,
        }
    }

    /// A number below `count`.
    fn below(&mut self, count: usize) -> usize {
        (usize::from(self.byte()) << 8 | usize::from(self.byte())) % count
    }

    /// The remaining input.
    fn rest(self) -> &'a [u8] {
        self.0
    }
}
