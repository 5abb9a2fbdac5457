//! Functions on URLs. They split a URL as RFC 3986 does, and do not normalize its parts.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::parameter::Parameter::Text;
use super::row::{NoValue, Row, Value, or_null};
use super::scalar::{Body, Function};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'*');

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("url_encode_param", &[Text], Body::Text(|row| Ok(utf8_percent_encode(row.text(0)?, ESCAPED).to_string()))),
    Function::new("url_decode_param", &[Text], Body::Text(|row| Ok(decode_parameter(row.text(0)?)))),
    Function::new("url_extract_protocol", &[Text], Body::Text(|row| or_null(Url::of(row)?.scheme.map(String::from)))),
    Function::new("url_extract_host", &[Text], Body::Text(|row| Ok(Url::of(row)?.host_and_port()?.0.to_owned()))),
    Function::new("url_extract_port", &[Text], Body::Int(|row| or_null(Url::of(row)?.host_and_port()?.1.parse().ok()))),
    Function::new("url_extract_path", &[Text], Body::Text(|row| Ok(decode(Url::of(row)?.path)))),
    Function::new("url_extract_query", &[Text], Body::Text(|row| or_null(Url::of(row)?.query.map(decode)))),
    Function::new("url_extract_fragment", &[Text], Body::Text(|row| or_null(Url::of(row)?.fragment.map(decode)))),
    Function::new("url_extract_parameter", &[Text, Text], Body::Text(parameter)),
];

struct Url<'a> {
    scheme: Option<&'a str>,
    authority: Option<&'a str>,
    path: &'a str,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

impl<'a> Url<'a> {
    /// Splits the first argument. An invalid URL gives null.
    fn of(row: &Row<'a>) -> Value<Url<'a>> {
        let url = row.text(0)?;
        if url.contains(|it: char| {
            it.is_whitespace() || it.is_control() || "\"<>\\^`{|}".contains(it)
        }) {
            return Err(NoValue::Null);
        }
        let split = |text: &'a str, at| {
            text.split_once(at)
                .map_or((text, None), |it| (it.0, Some(it.1)))
        };
        let (rest, fragment) = split(url, '#');
        let (rest, query) = split(rest, '?');
        let (scheme, rest) = match split(rest, ':') {
            (scheme, Some(rest)) if !scheme.contains('/') => (Some(scheme), rest),
            _ => (None, rest),
        };
        let (authority, path) = match rest.strip_prefix("//") {
            Some(rest) => {
                let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                (Some(authority), path)
            }
            None => (None, rest),
        };
        Ok(Url {
            scheme,
            authority,
            path,
            query,
            fragment,
        })
    }

    fn host_and_port(&self) -> Value<(&'a str, &'a str)> {
        let authority = or_null(self.authority.filter(|it| !it.is_empty()))?;
        let address = authority.rsplit_once('@').map_or(authority, |it| it.1);
        // The colons of an IPv6 address are within brackets.
        let parts = address.rsplit_once(':').filter(|it| !it.1.contains(']'));
        Ok(parts.unwrap_or((address, "")))
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn decode_parameter(text: &str) -> String {
    decode(&text.replace('+', " "))
}

fn parameter(row: &Row) -> Value<String> {
    let (query, name) = (or_null(Url::of(row)?.query)?, row.text(1)?);
    let mut pairs = query.split('&').filter_map(|it| it.split_once('='));
    let (_, value) = or_null(pairs.find(|it| decode_parameter(it.0) == name))?;
    Ok(decode_parameter(value))
}
