//! Decodes a text file in the encoding that its byte order mark selects.

use encoding_rs::Encoding;
use ottla_formats::properties::{self, Pair};
use ottla_operations::text_encoding;

/// The number of a line, and its fault.
type BadLine = (usize, String);

/// Decodes UTF-8 or UTF-16, and removes the byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, BadLine> {
    decode_valid(bytes)?.ok_or_else(|| {
        let valid = &bytes[..Encoding::utf8_valid_up_to(bytes)];
        let line = 1 + valid.iter().filter(|&&byte| byte == b'\n').count();
        (line, "invalid UTF-8: save the file as UTF-8".to_owned())
    })
}

/// Parses a properties file. It may also be in Latin-1, in which Java reads that format.
pub fn parse_properties(bytes: &[u8]) -> Result<Vec<Pair>, BadLine> {
    let latin1 = || encoding_rs::mem::decode_latin1(bytes).into_owned();
    properties::parse(&decode_valid(bytes)?.unwrap_or_else(latin1))
}

fn decode_valid(bytes: &[u8]) -> Result<Option<String>, BadLine> {
    let selected = text_encoding::select(bytes, None);
    let (encoding, mark) = selected.map_err(|why| (1, why.to_owned()))?;
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    Ok(text.map(String::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding() {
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
        ] {
            assert_eq!(decode(&saved), Ok(text.into()), "{saved:?}");
        }
        assert_eq!(decode(b""), Ok(String::new()));
        assert_eq!(decode(b"a=1\nb=\xe4").unwrap_err().0, 2);
        assert_eq!(decode(b"\xff\xfea").unwrap_err().0, 1);
        let (_, why) = decode(&wide(b"", u16::to_le_bytes)).unwrap_err();
        assert!(why.contains("without a byte order mark"), "{why}");
    }

    #[test]
    fn properties_may_be_in_latin1() {
        for saved in [&b"a=\xe4"[..], "a=ä".as_bytes()] {
            assert_eq!(parse_properties(saved).unwrap()[0].value, "ä");
        }
    }
}
