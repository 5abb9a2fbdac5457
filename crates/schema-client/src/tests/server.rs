//! An HTTP server that responds as a test tells it to, and records its requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value as Json, json};

use crate::{Registry, Settings};

/// As a status, it closes the connection without a response.
pub const HANG_UP: u16 = 0;

#[derive(Clone, Debug)]
pub struct Request {
    /// The method and the target.
    pub line: String,
    pub authorization: Option<String>,
    pub body: Json,
}

pub struct Server {
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub fn start(mut respond: impl FnMut(&Request) -> (u16, Json) + Send + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let seen = requests.clone();
        std::thread::spawn(move || {
            for mut socket in listener.incoming().map(Result::unwrap) {
                let request = read(&socket);
                let (status, body) = respond(&request);
                seen.lock().unwrap().push(request);
                let body = body.to_string();
                let response = format!(
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nLocation: /moved\r\n\
                     Content-Length: {}\r\n\r\n{body}",
                    body.len()
                );
                if status != HANG_UP {
                    socket.write_all(response.as_bytes()).unwrap();
                }
            }
        });
        Server { url, requests }
    }

    pub fn registry(&self) -> Registry {
        registry(&self.url)
    }

    /// The requests since the last call.
    pub fn take(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }

    pub fn lines(&self) -> Vec<String> {
        self.take().into_iter().map(|it| it.line).collect()
    }
}

/// A client that tries each server once.
pub fn registry(urls: &str) -> Registry {
    let settings = Settings {
        retries: 0,
        ..Settings::new(urls)
    };
    Registry::new(settings).unwrap()
}

pub fn failure(code: u32) -> (u16, Json) {
    (
        (code / 100) as u16,
        json!({"error_code": code, "message": "it has failed"}),
    )
}

fn read(socket: &TcpStream) -> Request {
    let mut reader = BufReader::new(socket);
    let lines = reader.by_ref().lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
    let header = |name: &str| {
        let mut headers = head.iter().filter_map(|it| it.split_once(": "));
        Some(
            headers
                .find(|it| it.0.eq_ignore_ascii_case(name))?
                .1
                .to_owned(),
        )
    };
    let mut body = vec![0; header("content-length").map_or(0, |it| it.parse().unwrap())];
    reader.read_exact(&mut body).unwrap();
    Request {
        line: head[0].trim_end_matches(" HTTP/1.1").to_owned(),
        authorization: header("authorization"),
        body: serde_json::from_slice(&body).unwrap_or_default(),
    }
}
