//! Finds the objects in concatenated JSON that arrives in arbitrary parts. It reads each byte
//! once, and leaves the validation of an object to the JSON parser.

use bytes::{Buf, Bytes, BytesMut};
use ottla_web::ApiError;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Splits a stream of JSON objects. It cannot continue after an error.
#[derive(Default)]
pub struct Splitter {
    limit: usize,
    buffer: BytesMut,
    /// The bytes of the current object that have been read.
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    /// A splitter for objects of at most `limit` bytes.
    pub fn new(limit: usize) -> Splitter {
        Splitter {
            limit,
            ..Splitter::default()
        }
    }

    /// Appends the next part of the stream.
    pub fn push(&mut self, part: &[u8]) {
        if self.buffer.is_empty() {
            // Frees the memory of a large object.
            self.buffer = BytesMut::new();
        }
        self.buffer.extend_from_slice(part);
    }

    /// The bytes that belong to no returned object.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next object, or `None` if that needs more parts.
    pub fn pop(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.scanned == 0 && !self.skip_to_object()? {
            return Ok(None);
        }
        while let Some(&byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            if self.limit < self.scanned {
                let why = format!("a record is larger than the limit of {} bytes", self.limit);
                return Err(ApiError::new(413, why));
            }
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' => self.is_in_string = !self.is_in_string,
                b'{' if !self.is_in_string => self.depth += 1,
                b'}' if !self.is_in_string => self.depth -= 1,
                _ => {}
            }
            if self.depth == 0 {
                let length = std::mem::take(&mut self.scanned);
                return Ok(Some(self.buffer.split_to(length).freeze()));
            }
        }
        Ok(None)
    }

    /// Concatenated files can have a byte order mark before any object.
    fn skip_to_object(&mut self) -> Result<bool, ApiError> {
        loop {
            match &self.buffer[..] {
                [b'{', ..] => return Ok(true),
                [byte, ..] if byte.is_ascii_whitespace() => self.buffer.advance(1),
                rest if rest.starts_with(BYTE_ORDER_MARK) => self.buffer.advance(3),
                rest if BYTE_ORDER_MARK.starts_with(rest) => return Ok(false),
                _ => {
                    let why = "expected a record: send JSON objects in UTF-8, one after another, \
                               without commas or an array";
                    return Err(ApiError::new(400, why));
                }
            }
        }
    }

    /// Checks the end of the stream, after [`Splitter::pop`] has returned `None`.
    pub fn finish(&self) -> Result<(), ApiError> {
        match self.buffer.is_empty() {
            true => Ok(()),
            false => Err(ApiError::new(400, "the body ends within a record")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str, part_bytes: usize) -> Result<Vec<Bytes>, u32> {
        let (mut splitter, mut found) = (Splitter::new(20), Vec::new());
        for part in text.as_bytes().chunks(part_bytes) {
            splitter.push(part);
            while let Some(object) = splitter.pop().map_err(|it| it.code)? {
                found.push(object);
            }
        }
        splitter.finish().map(|()| found).map_err(|it| it.code)
    }

    #[test]
    fn objects_do_not_depend_on_the_size_of_parts() {
        let objects = [r#"{"a":"}\"{\\"}"#, "{}", r#"{"é":[{"b":{}}]}"#];
        let text = format!("\u{feff}{}{} \r\n{}\n", objects[0], objects[1], objects[2]);
        for part_bytes in 1..=text.len() {
            assert_eq!(split(&text, part_bytes).unwrap(), objects, "{part_bytes}");
        }
    }

    #[test]
    fn malformed_streams_are_rejected() {
        for text in ["[{}]", "{},{}", "{}}", "{", r#"{"a":"}"#, "null"] {
            assert_eq!(split(text, 2), Err(400), "{text}");
        }
        assert_eq!(split(&"{".repeat(21), 2), Err(413));
    }
}
