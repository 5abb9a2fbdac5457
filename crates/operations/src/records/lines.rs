//! Splits a stream into lines, however an editor has saved it: as UTF-8 or UTF-16, with or without
//! a byte order mark, and with LF, CRLF or CR. Other encodings pass through unchanged, unless the
//! caller names one.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The longest line, in bytes. It bounds the memory for input without line breaks.
const MAX_LINE: usize = 128 << 20;
/// How much of a first line decides whether it is UTF-16.
const GUESS_BYTES: usize = 4096;

#[derive(Default)]
enum Form {
    /// The start of the stream is too short to tell.
    #[default]
    Unknown,
    Bytes,
    Decoded(Decoder),
}

/// Turns chunks of input into lines. The lines do not depend on where the chunks end.
#[derive(Default)]
pub struct Lines {
    form: Form,
    /// The encoding of a stream without a byte order mark, if the user has named it.
    encoding: Option<&'static Encoding>,
    buffer: Vec<u8>,
    /// The start of the next line in `buffer`, and how far that line has no break.
    start: usize,
    searched: usize,
    follows_cr: bool,
    is_ended: bool,
    is_malformed: bool,
    returned: usize,
}

/// The number of a line, and its fault.
type BadLine = (usize, &'static str);

impl Lines {
    pub(super) fn with_encoding(encoding: Option<&'static Encoding>) -> Lines {
        Lines {
            encoding,
            ..Lines::default()
        }
    }

    /// Adds input. An empty chunk ends the stream.
    pub fn push(&mut self, chunk: &[u8]) {
        self.buffer.drain(..self.start);
        (self.searched, self.start) = (self.searched - self.start, 0);
        self.is_ended |= chunk.is_empty();
        if !matches!(self.form, Form::Unknown) {
            return self.append(chunk);
        }
        self.buffer.extend_from_slice(chunk);
        if self.buffer.len() < 3 && !self.is_ended {
            return;
        }
        let detected = Encoding::for_bom(&self.buffer).or(self.encoding.map(|it| (it, 0)));
        let detected = detected.or_else(|| Some((guess(&self.buffer, self.is_ended)?, 0)));
        let Some((encoding, mark)) = detected else {
            return;
        };
        let first = std::mem::take(&mut self.buffer);
        self.form = match encoding == UTF_8 {
            true => Form::Bytes,
            false => Form::Decoded(encoding.new_decoder_without_bom_handling()),
        };
        self.append(&first[mark..]);
    }

    fn append(&mut self, chunk: &[u8]) {
        match &mut self.form {
            _ if self.is_malformed => {}
            Form::Decoded(decoder) => {
                // One byte becomes at most three, and the decoder may hold a part of a character.
                let mut text = String::with_capacity(chunk.len() * 3 + 16);
                let (result, _) =
                    decoder.decode_to_string_without_replacement(chunk, &mut text, self.is_ended);
                self.is_malformed = result != DecoderResult::InputEmpty;
                self.buffer.extend_from_slice(text.as_bytes());
            }
            _ => self.buffer.extend_from_slice(chunk),
        }
    }

    /// Takes the next complete line with its number, or fails with the number of a bad line.
    pub fn take(&mut self) -> Result<Option<(usize, &[u8])>, BadLine> {
        if matches!(self.form, Form::Unknown) {
            return Ok(None);
        }
        if self.start < self.buffer.len() && std::mem::take(&mut self.follows_cr) {
            self.start += usize::from(self.buffer[self.start] == b'\n');
            self.searched = self.start;
        }
        let rest = &self.buffer[self.searched..];
        let length = rest.iter().position(|it| matches!(it, b'\n' | b'\r'));
        let end = self.searched + length.unwrap_or(rest.len());
        self.searched = end;
        if MAX_LINE < end - self.start {
            return Err((self.returned + 1, "the line is longer than 128 MiB"));
        }
        if length.is_none() && self.is_malformed {
            let why = match self.encoding {
                Some(_) => "the text is not in the encoding that --encoding names",
                None => "invalid UTF-16: save the file as UTF-8, or send binary data with --raw",
            };
            return Err((self.returned + 1, why));
        }
        if length.is_none() && (!self.is_ended || end == self.start) {
            return Ok(None);
        }
        let line = &self.buffer[self.start..end];
        self.follows_cr = self.buffer.get(end) == Some(&b'\r');
        self.start = end + usize::from(length.is_some());
        (self.searched, self.returned) = (self.start, self.returned + 1);
        Ok(Some((self.returned, line)))
    }
}

/// The encoding of a stream without a byte order mark, or `None` if that needs more of it. One NUL
/// does not prove UTF-16: the first line break must be UTF-16 too, or else most characters ASCII.
fn guess(start: &[u8], is_ended: bool) -> Option<&'static Encoding> {
    let (wide, decode): (_, fn([u8; 2]) -> u16) = match start {
        [0, 1..=u8::MAX, ..] => (UTF_16BE, u16::from_be_bytes),
        [1..=u8::MAX, 0, ..] => (UTF_16LE, u16::from_le_bytes),
        _ => return Some(UTF_8),
    };
    let (units, odd) = start[..start.len().min(GUESS_BYTES)].as_chunks::<2>();
    let has_break = |unit: &&[u8; 2]| unit.contains(&b'\n') || unit.contains(&b'\r');
    let is_wide = match units.iter().find(has_break) {
        Some(unit) => matches!(decode(*unit), 0x0a | 0x0d),
        None if start.len() < GUESS_BYTES && !is_ended => return None,
        None => {
            let ascii = units.iter().filter(|it| (1..0x80).contains(&decode(**it)));
            odd.is_empty() && units.len() < 2 * ascii.count()
        }
    };
    Some(if is_wide { wide } else { UTF_8 })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(input: &[u8], size: usize) -> Result<Vec<Vec<u8>>, usize> {
        let (mut lines, mut all) = (Lines::default(), Vec::new());
        for chunk in input.chunks(size).chain([&[][..]]) {
            lines.push(chunk);
            while let Some((number, line)) = lines.take().map_err(|it| it.0)? {
                all.push(line.to_vec());
                assert_eq!(number, all.len());
            }
        }
        Ok(all)
    }

    #[test]
    fn every_encoding_and_chunk_size_gives_the_same_lines() {
        let expected = ["a😀", "", "b", "c", "", "ä"].map(|it| it.as_bytes().to_vec());
        for mark in ["", "\u{feff}"] {
            for end in ["", "\n", "\r\n"] {
                let text = format!("{mark}a😀\r\n\r\nb\rc\n\nä{end}");
                let wide =
                    |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
                let forms = [
                    text.clone().into_bytes(),
                    wide(u16::to_le_bytes),
                    wide(u16::to_be_bytes),
                ];
                for (input, size) in forms
                    .iter()
                    .flat_map(|it| (1..9).map(move |size| (it, size)))
                {
                    assert_eq!(
                        split(input, size),
                        Ok(expected.to_vec()),
                        "{input:?} {size}"
                    );
                }
            }
        }
    }

    #[test]
    fn nul_bytes_alone_do_not_select_utf16() {
        for input in [
            &b"a\0bc\nde\nfgh"[..],
            b"\0a\nb",
            b"a\0b\nc",
            b"a\0bc",
            b"a\0b",
        ] {
            let expected = input.split(|it| *it == b'\n').map(<[u8]>::to_vec);
            for size in 1..6 {
                assert_eq!(split(input, size), Ok(expected.clone().collect()));
            }
        }
        for length in [1, GUESS_BYTES] {
            let expected = vec![vec![b'a'; length]];
            assert_eq!(split(&b"a\0".repeat(length), 1000), Ok(expected));
        }
    }

    #[test]
    fn short_latin1_and_malformed_inputs() {
        assert_eq!(split(b"", 1), Ok(vec![]));
        assert_eq!(split(b"\xe4", 1), Ok(vec![vec![0xe4]]));
        assert_eq!(split(b"\xff\xfea\0\n\0\0\xd8b\0\n\0", 4), Err(2));
        assert_eq!(split(b"\xff\xfea\0b", 4), Err(1));
    }
}
