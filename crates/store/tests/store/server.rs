//! A small HTTP server on 127.0.0.1, whose responses may be broken on purpose.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

#[derive(Clone, Debug, Default)]
pub struct Request {
    pub method: String,
    pub path: String,
    pub query: BTreeMap<String, String>,
    /// By their names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Request {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    pub fn is_listing(&self) -> bool {
        self.parameter("list-type") == "2" || self.parameter("comp") == "list"
    }
}

pub struct Reply {
    pub status: u16,
    pub headers: BTreeMap<&'static str, String>,
    pub body: String,
    /// The number of bytes after which the connection breaks.
    pub cut_at: Option<usize>,
}

impl Reply {
    pub fn new(status: u16, body: impl Into<String>) -> Reply {
        Reply {
            status,
            headers: BTreeMap::new(),
            body: body.into(),
            cut_at: None,
        }
    }

    /// As in S3, an error repeats credentials.
    pub fn error(status: u16, code: &str) -> Reply {
        let body = format!("<Error><Code>{code}</Code><Token-0>hunter2</Token-0></Error>");
        Reply::new(status, body)
    }

    pub fn with(mut self, name: &'static str, value: impl ToString) -> Reply {
        self.headers.insert(name, value.to_string());
        self
    }

    /// The connection breaks before the response.
    pub fn lost(mut self) -> Reply {
        self.cut_at = Some(0);
        self
    }

    pub fn encode(&self, has_body: bool) -> String {
        let mut text = format!("HTTP/1.1 {} Status\r\n", self.status);
        for (name, value) in &self.headers {
            text += &format!("{name}: {value}\r\n");
        }
        let body = if has_body { &self.body } else { "" };
        let length = self.body.len();
        match self.headers.contains_key("transfer-encoding") {
            true => format!("{text}\r\n{length:x}\r\n{body}\r\n0\r\n\r\n"),
            false => format!("{text}content-length: {length}\r\n\r\n{body}"),
        }
    }
}

/// Decodes the escapes of ASCII characters in a URL.
pub fn unescape(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut decoded = pieces.next().unwrap().to_owned();
    for piece in pieces {
        decoded.push(u8::from_str_radix(&piece[..2], 16).unwrap().into());
        decoded += &piece[2..];
    }
    decoded
}

fn read_request(reader: &mut BufReader<TcpStream>) -> io::Result<Request> {
    let mut lines = reader.by_ref().lines();
    let first = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    let words: Vec<&str> = first.split(' ').collect();
    let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
    let mut request = Request {
        method: words[0].to_owned(),
        path: unescape(path),
        ..Request::default()
    };
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        request.query.insert(name.to_owned(), unescape(value));
    }
    for line in lines {
        let line = line?;
        let Some((name, value)) = line.split_once(": ") else {
            break;
        };
        request.headers.insert(name.to_lowercase(), value.into());
    }
    let length = request.header("content-length").parse().unwrap_or(0);
    reader.take(length).read_to_string(&mut request.body)?;
    Ok(request)
}

fn converse(socket: TcpStream, respond: &dyn Fn(&Request) -> Reply) -> io::Result<()> {
    let mut reader = BufReader::new(socket);
    loop {
        let request = read_request(&mut reader)?;
        let reply = respond(&request);
        let text = reply.encode(request.method != "HEAD");
        let sent = &text.as_bytes()[..reply.cut_at.unwrap_or(text.len())];
        reader.get_mut().write_all(sent)?;
        if reply.cut_at.is_some() {
            return Ok(());
        }
    }
}

/// Serves until the process ends. Returns the URL.
pub fn serve(respond: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let respond = Arc::new(respond);
    thread::spawn(move || {
        for socket in listener.incoming() {
            let respond = respond.clone();
            thread::spawn(move || converse(socket?, &*respond));
        }
    });
    url
}
