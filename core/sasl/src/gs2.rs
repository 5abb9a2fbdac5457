//! The GS2 header and the name escaping that SCRAM and OAUTHBEARER share (RFC 5801).

/// The header of a client without channel binding or an authorization id.
pub(crate) const DEFAULT_HEADER: &str = "n,,";

/// Splits a message into its authorization id and the text after the header. Like Kafka, this
/// accepts no channel binding.
pub(crate) fn split_header(message: &str) -> Option<(Option<String>, &str)> {
    match message.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => Some((None, rest)),
        (id, rest) => Some((Some(unescape(id.strip_prefix("a=")?)?), rest)),
    }
}

pub(crate) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Decodes a `saslname`, which cannot be empty.
pub(crate) fn unescape(escaped: &str) -> Option<String> {
    let mut parts = escaped.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        name.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    (!name.is_empty() && !name.contains('\0')).then_some(name)
}
