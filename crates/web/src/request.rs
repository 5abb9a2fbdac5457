//! A request to a JSON API: its decoded path and query, and its body, which is read within limits.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::str::FromStr;

use bytes::{Buf, Bytes};
use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::admission::Admission;
use crate::body::{Response, complete};
use crate::caller::Caller;
use crate::error::ApiError;
use crate::limits;
use crate::upload::{Share, Upload, next_part};

/// The body of a request until a service takes it. The server discards what is left.
pub(crate) type Unread = Rc<RefCell<Option<Incoming>>>;

/// A request whose caller has logged in.
pub struct Request {
    /// The method. HEAD arrives as GET.
    pub method: Method,
    /// The sender.
    pub caller: Rc<Caller>,
    /// The sender at their address.
    pub admission: Admission,
    segments: Vec<String>,
    parameters: Vec<(String, String)>,
    headers: HeaderMap,
    /// The content type of the response.
    content_type: &'static str,
    body: Unread,
    buffered: Share,
}

impl Request {
    pub(crate) fn new(
        (head, body): (Parts, Unread),
        admission: Admission,
        content_type: &'static str,
        buffered: Rc<Cell<usize>>,
    ) -> Result<Request, ApiError> {
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let parameters: Vec<_> = query.into_owned().take(limits::PARAMETERS + 1).collect();
        if limits::PARAMETERS < parameters.len() {
            let why = format!("a query can have {} parameters", limits::PARAMETERS);
            return Err(ApiError::new(400, why));
        }
        Ok(Request {
            method: match head.method {
                Method::HEAD => Method::GET,
                method => method,
            },
            caller: admission.caller.clone(),
            admission,
            segments: segments(head.uri.path())?,
            parameters,
            headers: head.headers,
            content_type,
            body,
            buffered: Share::of(buffered),
        })
    }

    /// The decoded segments of the path. An encoded slash stays within its segment.
    pub fn path(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    /// The first value of a query parameter.
    pub fn query(&self, name: &str) -> Option<&str> {
        self.queries(name).first().copied()
    }

    /// All values of a query parameter.
    pub fn queries(&self, name: &str) -> Vec<&str> {
        let named = self.parameters.iter().filter(|it| it.0 == name);
        named.map(|it| &*it.1).collect()
    }

    /// Fails if the query has any other parameter.
    pub fn allow_parameters(&self, known: &[&str]) -> Result<(), ApiError> {
        let unknown = self.parameters.iter().find(|it| !known.contains(&&*it.0));
        unknown.map_or(Ok(()), |(name, _)| {
            let why = format!("unknown parameter {name:?}: use {}", known.join(", "));
            Err(ApiError::new(400, why))
        })
    }

    /// The value of a header, if it is ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// A query parameter that is `true` or `false`, in any case. The default is false.
    pub fn flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.query(name).unwrap_or_default() {
            "" => Ok(false),
            text => (text.to_ascii_lowercase().parse())
                .map_err(|_| invalid_parameter(name, text, "true or false")),
        }
    }

    /// A query parameter that is an integer.
    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let text = self.query(name).filter(|it| !it.is_empty());
        let invalid = |text| invalid_parameter(name, text, "an integer within its range");
        text.map(|it| it.parse().map_err(|_| invalid(it)))
            .transpose()
    }

    /// Reads the body, without a byte order mark. Fails with 413 if it exceeds `limit` bytes.
    pub async fn bytes(&self, limit: usize) -> Result<Bytes, ApiError> {
        let Some(mut body) = self.body.take() else {
            return Ok(Bytes::new());
        };
        let read = timeout(limits::READ_TIMEOUT, self.read(&mut body, limit)).await;
        self.body.replace(Some(body));
        let mut bytes = read.map_err(|_| {
            let seconds = limits::READ_TIMEOUT.as_secs();
            ApiError::new(408, format!("the body did not arrive within {seconds} s"))
        })??;
        if bytes.starts_with(b"\xef\xbb\xbf") {
            bytes.advance(3);
        }
        Ok(bytes)
    }

    async fn read(&self, body: &mut Incoming, limit: usize) -> Result<Bytes, ApiError> {
        let mut bytes = Vec::new();
        while (bytes.len() as u64).saturating_add(body.size_hint().lower()) <= limit as u64 {
            let Some(part) = next_part(body).await? else {
                return Ok(bytes.into());
            };
            self.buffered.grow(part.len())?;
            bytes.extend_from_slice(&part);
        }
        let why = format!("the body is larger than the limit of {limit} bytes");
        Err(ApiError::new(413, why))
    }

    /// Reads and parses the body. Fails with 400 if it is not JSON, and with 422 if it is not a `T`.
    pub async fn json<T: DeserializeOwned>(&self, limit: usize) -> Result<T, ApiError> {
        serde_json::from_slice(&self.bytes(limit).await?).map_err(|why| match why.is_data() {
            true => ApiError::new(422, format!("the body is invalid: {why}")),
            false => ApiError::new(400, format!("the body is not valid JSON: {why}")),
        })
    }

    /// Counts memory that the service derives from the body, until the request ends. Fails with 503
    /// if all requests together have too much.
    pub fn reserve(&self, bytes: usize) -> Result<(), ApiError> {
        self.buffered.grow(bytes)
    }

    /// Takes the body, for a service that processes it as it arrives.
    pub fn upload(&self) -> Option<Upload> {
        Some(Upload::new(self.body.take()?, self.buffered.another()))
    }

    /// A successful response.
    pub fn reply(&self, value: &impl Serialize) -> Response {
        match serde_json::to_vec(value) {
            Ok(body) => complete(StatusCode::OK, self.content_type, body),
            Err(why) => ApiError::new(500, format!("cannot encode the response: {why}"))
                .response(self.content_type),
        }
    }

    /// The error for a path that the API does not have.
    pub fn not_found(&self) -> ApiError {
        ApiError::new(404, format!("no such path: /{}", self.segments.join("/")))
    }

    /// The error for a method that the path does not support.
    pub fn method_not_allowed(&self) -> ApiError {
        let (method, path) = (&self.method, self.segments.join("/"));
        ApiError::new(405, format!("/{path} does not support {method}"))
    }
}

fn invalid_parameter(name: &str, text: &str, expected: &str) -> ApiError {
    let why = format!("the parameter {name} must be {expected}, not {text:?}");
    ApiError::new(400, why)
}

/// Clients that join a URL and a path often double the first slash.
fn segments(path: &str) -> Result<Vec<String>, ApiError> {
    let path = path.trim_start_matches('/');
    let decode = |it| percent_decode_str(it).decode_utf8().map(Cow::into_owned);
    let segments: Result<_, _> = path.split_terminator('/').map(decode).collect();
    segments.map_err(|_| ApiError::new(400, "the path is not percent-encoded UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_split_before_they_are_decoded() {
        assert!(segments("/").unwrap().is_empty());
        assert_eq!(segments("//a%2Fb/c+%C3%A9/").unwrap(), ["a/b", "c+é"]);
        assert_eq!(segments("/a//b").unwrap(), ["a", "", "b"]);
        assert!(segments("/%ff").is_err());
    }
}
