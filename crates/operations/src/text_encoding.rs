//! Selects the encoding of a text file. Windows editors put a byte order mark before UTF-8, and
//! PowerShell's `>` writes UTF-16 with one. Nothing is guessed.

use encoding_rs::{Encoding, UTF_8};

/// The encoding that the byte order mark at the start of a file selects, and the mark's length.
/// Without a mark, it is `default`, or else UTF-8.
pub fn select(
    start: &[u8],
    default: Option<&'static Encoding>,
) -> Result<(&'static Encoding, usize), &'static str> {
    match (Encoding::for_bom(start), default, start) {
        (Some(marked), ..) => Ok(marked),
        (None, Some(encoding), _) => Ok((encoding, 0)),
        // This is valid UTF-8, so no later check would name the cause.
        (None, None, [0, 1..=u8::MAX, ..] | [1..=u8::MAX, 0, ..]) => Err(
            "a NUL byte shows that this is binary data, or UTF-16 without a byte order mark: save \
             a text as UTF-8",
        ),
        (None, None, _) => Ok((UTF_8, 0)),
    }
}
