//! A segment file read from the outside, for `ottla check` and `ottla log dump`: its batches in order, by the cursor that recovery uses.
//! In: a path. Out: each batch, and how the file ended. Nothing is written.

use std::fs::File as RealFile;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use ottla_log::limits::REPAIR_BYTES;
use ottla_log::{Scan, Scanned, repair_header};
use ottla_machine::{File, Offset, Switch};
use ottla_record::{Batch, HEADER_LEN, Header, Malformed};

/// One batch as it lies in its file.
#[derive(Clone, Debug)]
pub struct Found {
    /// Where it begins.
    pub position: u64,
    /// Its header.
    pub header: Header,
    /// All of it.
    pub bytes: Bytes,
    /// How it was found.
    pub state: State,
}

/// What no checksum covers.
pub const WRONG_LENGTH: &str = "the length or magic of the batch is wrong";

impl Found {
    /// What is wrong when it is [`State::Mended`], and what to do.
    pub fn cure(&self) -> String {
        format!(
            "{WRONG_LENGTH}, and its checksum tells the right ones: write {} into the batch's bytes 8 to 11, and 2 into byte 16",
            self.header.batch_length
        )
    }
}

/// What a batch's checksum says of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It fits.
    Whole,
    /// It fits, once another length or magic stands in the header. They stand in [`Found`], not in the file.
    Mended,
    /// It does not fit.
    Harmed,
}

/// How a file ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// With a batch, or without any.
    Whole,
    /// With bytes that are no whole batch.
    Torn {
        /// Where they begin.
        position: u64,
        /// What is wrong with them.
        why: Malformed,
        /// Whether all of them are zero: room that was never used.
        zeros: bool,
    },
}

/// Shows `see` every batch whose header is right, in order. The file's length when it was opened, and how it ended.
pub fn read(path: &Path, mut see: impl FnMut(Found)) -> io::Result<(u64, End)> {
    let file = RealFile::open(path)?;
    let size = file.metadata()?.len();
    let mut scan = Scan::new(File(0), 0, size, Switch::default());
    loop {
        if let Some((at, len)) = scan.ask() {
            scan.feed(Bytes::from(read_at(&file, at, len as usize)?));
        }
        while scan.is_ready() {
            let scanned = scan.advance();
            let bad = match &scanned {
                Scanned::Batch {
                    position, bytes, ..
                } => (!is_whole(bytes)).then_some(*position),
                Scanned::Torn { position, .. } => Some(*position),
                Scanned::Wait | Scanned::End => None,
            };
            if let Some(position) = bad
                && let Some(found) = mended(&file, position, size)?
            {
                let next = position + found.bytes.len() as u64;
                scan = Scan::new(File(0), next, size, Switch::default());
                see(found);
                break;
            }
            match scanned {
                Scanned::Batch {
                    position,
                    header,
                    bytes,
                } => {
                    let state = match bad {
                        Some(_) => State::Harmed,
                        None => State::Whole,
                    };
                    see(Found {
                        position,
                        header,
                        bytes,
                        state,
                    });
                }
                Scanned::Wait => break,
                Scanned::End => return Ok((size, End::Whole)),
                Scanned::Torn { position, why } => {
                    let zeros = is_zero_from(&file, position, size)?;
                    let end = End::Torn {
                        position,
                        why,
                        zeros,
                    };
                    return Ok((size, end));
                }
            }
        }
    }
}

fn is_whole(bytes: &[u8]) -> bool {
    Batch::parse(bytes).is_ok_and(|batch| batch.crc_is_right())
}

/// The batch at a bad place, if only its length or its magic is wrong.
fn mended(file: &RealFile, at: u64, size: u64) -> io::Result<Option<Found>> {
    let mut bytes = read_at(file, at, (size - at).min(REPAIR_BYTES) as usize)?;
    let whole = at + bytes.len() as u64 == size;
    let Some(header) = repair_header(&bytes, whole, Offset(0)) else {
        return Ok(None);
    };
    bytes.truncate(header.size());
    bytes[..HEADER_LEN].copy_from_slice(&header.to_bytes());
    Ok(Some(Found {
        position: at,
        header,
        bytes: Bytes::from(bytes),
        state: State::Mended,
    }))
}

/// So many bytes, or fewer where the file ends.
fn read_at(file: &RealFile, at: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    let mut filled = 0;
    while filled < len {
        match file.read_at(&mut bytes[filled..], at + filled as u64) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}

fn is_zero_from(file: &RealFile, mut at: u64, size: u64) -> io::Result<bool> {
    while at < size {
        let bytes = read_at(file, at, 1 << 16)?;
        if bytes.is_empty() {
            return Ok(true);
        }
        if bytes.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        at += bytes.len() as u64;
    }
    Ok(true)
}
