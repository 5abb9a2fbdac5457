//! Splits received bytes into frames.

use bytes::{Buf, Bytes, BytesMut};

/// Exceeds the size of any valid response.
const MAX_FRAME_BYTES: i32 = 256 << 20;

/// Removes the first frame if it is complete, and returns it without its length prefix. Fails if
/// the length is invalid.
pub(crate) fn next_frame(input: &mut BytesMut) -> Result<Option<Bytes>, String> {
    let length = match input.first_chunk().copied().map(i32::from_be_bytes) {
        Some(length @ 0..=MAX_FRAME_BYTES) => length as usize,
        Some(length) => return Err(format!("invalid frame length {length}")),
        None => return Ok(None),
    };
    if input.len() < 4 + length {
        return Ok(None);
    }
    input.advance(4);
    Ok(Some(input.split_to(length).freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_reassembled_from_any_split() {
        let mut sent = Vec::new();
        for frame in [&b"one"[..], b"", b"three", &[7; 300]] {
            sent.extend_from_slice(&(frame.len() as i32).to_be_bytes());
            sent.extend_from_slice(frame);
        }
        for piece in [1, 2, 3, 5, 11, 200, sent.len()] {
            let mut input = BytesMut::new();
            let mut seen = Vec::new();
            for bytes in sent.chunks(piece) {
                input.extend_from_slice(bytes);
                while let Some(frame) = next_frame(&mut input).unwrap() {
                    seen.push(frame.to_vec());
                }
            }
            let lengths: Vec<usize> = seen.iter().map(Vec::len).collect();
            assert_eq!(lengths, [3, 0, 5, 300], "pieces of {piece}");
            assert_eq!(seen[2], b"three");
        }
    }

    #[test]
    fn negative_frame_length_is_an_error() {
        let mut input = BytesMut::from(&[0xff, 0, 0, 0, 1][..]);
        assert!(next_frame(&mut input).is_err());
    }
}
