//! Reads the files that arguments name. The name `-` stands for standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use ottla_formats::properties::Pair;

use crate::encoding;
use crate::error::{Error, Result};

/// The size limit of a file that is read into memory. A plan for a million partitions fits.
const MAX_BYTES: u64 = 256 << 20;

/// The name of a file in messages.
pub fn name(path: &Path) -> String {
    match path == Path::new("-") {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    }
}

/// Opens a file for streaming.
pub fn open(path: &Path) -> Result<Box<dyn Read + Send>> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(
        File::open(path).map_err(|why| unreadable(path, why))?,
    ))
}

/// Reads a file of at most 256 MiB.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes);
    match read.map_err(|why| unreadable(path, why))? as u64 {
        0..=MAX_BYTES => Ok(bytes),
        _ => Err(unreadable(path, "it is larger than 256 MiB")),
    }
}

/// Reads a UTF-8 or UTF-16 file, without its byte order mark and with `\n` for every line break.
pub fn read_text(path: &Path) -> Result<String> {
    let text = encoding::decode(&read(path)?);
    let text = text.map_err(|(line, why)| at(path, line, why))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Reads a Java properties file.
pub fn read_properties(path: &Path) -> Result<Vec<Pair>> {
    encoding::parse_properties(&read(path)?).map_err(|(line, why)| at(path, line, why))
}

/// An error in a line of a file.
pub fn at(path: &Path, line: usize, why: impl std::fmt::Display) -> Error {
    Error::usage(format!("{} line {line}: {why}", name(path)))
}

pub(crate) fn unreadable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::usage(format!("cannot read {}: {why}", name(path)))
}
