//! Splits a stream into lines that end with LF, CRLF or CR. A byte order mark selects UTF-8 or
//! UTF-16. Other encodings pass through unchanged, unless the caller names one.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use crate::text_encoding;

/// The longest line, in bytes. It bounds the memory for input without line breaks.
const MAX_LINE: usize = 128 << 20;

#[derive(Default)]
enum Form {
    /// The start of the stream is too short to tell.
    #[default]
    Unknown,
    Bytes,
    Decoded(Decoder),
    /// The stream is no text, for this reason.
    Rejected(&'static str),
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
        let first = std::mem::take(&mut self.buffer);
        let (encoding, mark) = match text_encoding::select(&first, self.encoding) {
            Ok(selected) => selected,
            Err(why) => {
                self.form = Form::Rejected(why);
                return;
            }
        };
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
        match self.form {
            Form::Unknown => return Ok(None),
            Form::Rejected(why) => return Err((1, why)),
            Form::Bytes | Form::Decoded(_) => {}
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
        for end in ["", "\n", "\r\n"] {
            let text = format!("\u{feff}a😀\r\n\r\nb\rc\n\nä{end}");
            let wide = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
            let forms: [Vec<u8>; 4] = [
                text.as_bytes().into(),
                text.as_bytes()[3..].into(),
                wide(u16::to_le_bytes),
                wide(u16::to_be_bytes),
            ];
            for input in &forms {
                for size in 1..9 {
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
    fn utf16_without_a_byte_order_mark_is_rejected() {
        for size in 1..5 {
            assert_eq!(split(b"a\0\n\0", size), Err(1));
            assert_eq!(split(b"\0a\0\n", size), Err(1));
            assert_eq!(split(b"ab\0\n", size), Ok(vec![b"ab\0".to_vec()]));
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
