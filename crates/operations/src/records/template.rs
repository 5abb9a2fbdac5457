//! Output formats with kcat's placeholders, such as `%p:%o %k=%s\n`.

use std::str::FromStr;

use super::position::format_time;
use super::record::{Record, write_printable};

const PLACEHOLDERS: &str = "skSKRtpoThd";

/// A parsed format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Vec<Part>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Byte(u8),
    Placeholder(char),
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Template, String> {
        let (mut chars, mut parts) = (text.chars(), Vec::new());
        while let Some(c) = chars.next() {
            match c {
                '%' => parts.push(match chars.next() {
                    Some('%') => Part::Byte(b'%'),
                    Some(name) if PLACEHOLDERS.contains(name) => Part::Placeholder(name),
                    other => {
                        let name: String = other.iter().flat_map(|it| it.escape_debug()).collect();
                        return Err(format!(
                            "unknown placeholder %{name}: use %s, %k, %h, %t, %p, %o, %T, %d, %S, \
                             %K, %R or %%"
                        ));
                    }
                }),
                '\\' => parts.push(Part::Byte(escape(&mut chars).ok_or(
                    r"unknown escape after a backslash: use \n, \r, \t, \0, \xNN or \\",
                )?)),
                _ => parts.extend(c.encode_utf8(&mut [0; 4]).bytes().map(Part::Byte)),
            }
        }
        Ok(Template(parts))
    }
}

fn escape(chars: &mut std::str::Chars<'_>) -> Option<u8> {
    Some(match chars.next()? {
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        '0' => 0,
        '\\' => b'\\',
        'x' => (chars.next()?.to_digit(16)? * 16 + chars.next()?.to_digit(16)?) as u8,
        _ => return None,
    })
}

impl Template {
    /// Appends a record. `is_terminal` escapes the unprintable characters that the record has.
    pub fn write(&self, record: &Record<'_>, is_terminal: bool, out: &mut Vec<u8>) {
        let bytes = |bytes: &[u8], out: &mut Vec<u8>| match is_terminal {
            true => write_printable(bytes, out),
            false => out.extend_from_slice(bytes),
        };
        let number = |number: i64, out: &mut Vec<u8>| out.extend(number.to_string().bytes());
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |it| it.len() as i64);
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        for part in &self.0 {
            match *part {
                Part::Byte(byte) => out.push(byte),
                Part::Placeholder('s') => bytes(value.unwrap_or_default(), out),
                Part::Placeholder('k') => bytes(key.unwrap_or_default(), out),
                Part::Placeholder('S') => number(length(value), out),
                Part::Placeholder('K') => number(length(key), out),
                Part::Placeholder('R') => bytes(&(length(value) as i32).to_be_bytes(), out),
                Part::Placeholder('t') => bytes(record.topic.as_bytes(), out),
                Part::Placeholder('p') => number(record.partition.into(), out),
                Part::Placeholder('o') => number(record.offset, out),
                Part::Placeholder('T') => number(record.timestamp, out),
                Part::Placeholder('d') => out.extend(format_time(record.timestamp).bytes()),
                Part::Placeholder(_) => {
                    for (index, header) in record.headers.iter().enumerate() {
                        out.extend((0 < index).then_some(b','));
                        bytes(header.key, out);
                        out.push(b'=');
                        bytes(header.value.unwrap_or(b"NULL"), out);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::RecordHeader;

    use super::*;

    #[test]
    fn only_record_contents_are_escaped_on_a_terminal() {
        let header = |value| RecordHeader { key: b"h", value };
        let record = Record {
            topic: "t",
            offset: 5,
            value: Some(b"a\x1b".into()),
            headers: vec![header(Some(b"1")), header(None)],
            ..Record::default()
        };
        let template: Template = r"%t/%p@%o %T %K%k %S %h 100%%\x21 %s\n".parse().unwrap();
        for (is_terminal, value) in [(false, "a\x1b"), (true, r"a\x1b")] {
            let mut out = Vec::new();
            template.write(&record, is_terminal, &mut out);
            let expected = format!("t/0@5 0 -1 2 h=1,h=NULL 100%! {value}\n");
            assert_eq!(String::from_utf8(out).unwrap(), expected);
        }
    }

    #[test]
    fn incomplete_placeholders_and_escapes_are_rejected() {
        for text in ["%", "%z", "\\", r"\q", r"\x1", r"\xzz"] {
            assert!(text.parse::<Template>().is_err(), "{text}");
        }
    }
}
