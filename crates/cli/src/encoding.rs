//! Decodes a text file, however an editor has saved it.
//!
//! Windows editors put a byte order mark before UTF-8, and PowerShell's `>` writes UTF-16.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Decodes UTF-8 or UTF-16 and removes the byte order mark. The error is the number of the first
/// line that is not valid UTF-8.
pub fn decode(bytes: &[u8]) -> Result<String, usize> {
    let (encoding, bom) = Encoding::for_bom(bytes).unwrap_or(match bytes {
        // Without a byte order mark, rely on the first character being ASCII.
        [0, 1..=u8::MAX, ..] => (UTF_16BE, 0),
        [1..=u8::MAX, 0, ..] => (UTF_16LE, 0),
        _ => (UTF_8, 0),
    });
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom..]);
    text.map(String::from).ok_or_else(|| {
        let valid = &bytes[..Encoding::utf8_valid_up_to(bytes)];
        1 + valid.iter().filter(|&&byte| byte == b'\n').count()
    })
}

/// Like [`decode`], but falls back to Latin-1, in which Java reads properties files.
pub fn decode_or_latin1(bytes: &[u8]) -> String {
    decode(bytes).unwrap_or_else(|_| encoding_rs::mem::decode_latin1(bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_decode_with_and_without_bom() {
        let text = "num.partitions=7 # ä 😀\n";
        let wide = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            let units = text.encode_utf16().flat_map(bytes);
            mark.iter().copied().chain(units).collect::<Vec<u8>>()
        };
        for saved in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            wide(b"\xff\xfe", u16::to_le_bytes),
            wide(b"\xfe\xff", u16::to_be_bytes),
            wide(b"", u16::to_le_bytes),
            wide(b"", u16::to_be_bytes),
        ] {
            assert_eq!(decode(&saved), Ok(text.into()), "{saved:?}");
        }
        assert_eq!(decode(b""), Ok(String::new()));
        assert_eq!(decode(b"a=1\nb=\xe4"), Err(2));
        assert_eq!(decode(b"\xff\xfea"), Err(1));
    }

    #[test]
    fn properties_fall_back_to_latin1() {
        assert_eq!(decode_or_latin1(b"a=\xe4"), "a=ä");
        assert_eq!(decode_or_latin1("a=ä".as_bytes()), "a=ä");
    }
}
