//! The client of the SQL worker (`ottla sql serve`). Its calls block, so they run on other threads.
//!
//! Invariant: the worker gets only the credentials of the user who has made the request, and never
//! over an unencrypted connection to another machine.

use std::io::{BufRead, BufReader, Read};
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use ottla_oauth::HttpSettings;
use ottla_oauth::client::{agent, describe, read_limited};
use ottla_operations::offload::offload;
use ottla_pki::ClientKeys;
use ottla_settings::console::ConsoleSettings;
use ottla_web::{Credentials, OAUTH};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::{Semaphore, mpsc};
use ureq::{Agent, Body, RequestBuilder};

use crate::limits::{SQL_CALLS, SQL_LINE_BYTES, SQL_LIST_TIMEOUT, SQL_SILENCE, SQL_VALUE_BYTES};
use crate::problem::Problem;

/// A persistent query, as `GET /queries` lists it. `None` is unknown.
#[derive(Deserialize)]
pub struct Query {
    pub name: String,
    pub sql: String,
    pub state: String,
    pub worker: Option<String>,
    pub lag: Option<u64>,
    pub state_bytes: Option<i64>,
    pub errors: Option<u64>,
    pub last_error: Option<String>,
    pub watermark_ms: Option<i64>,
    pub watermark_partition: Option<String>,
}

#[derive(Deserialize)]
pub struct Column {
    pub name: String,
    #[serde(rename = "type")]
    pub sql_type: String,
}

#[derive(Clone, Copy, Deserialize)]
pub struct Progress {
    pub records: u64,
    pub total: Option<u64>,
}

pub struct Row {
    /// The start of each value, as a string's content or as JSON. `None` is null.
    pub values: Vec<Option<String>>,
    pub is_deleted: bool,
}

/// A part of the output of statements.
pub enum Output {
    Columns { columns: Vec<Column>, is_push: bool },
    Row(Row),
    Progress(Progress),
    Warning(String),
    Message(String),
}

/// A line of the response to `POST /query`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Line<'a> {
    columns: Option<Vec<Column>>,
    push: bool,
    #[serde(borrow)]
    row: Option<Vec<&'a RawValue>>,
    deleted: bool,
    progress: Option<Progress>,
    warning: Option<String>,
    message: Option<String>,
    error: Option<String>,
    done: bool,
}

impl Line<'_> {
    /// `None` for the lines of a newer worker.
    fn into_output(self) -> Option<Output> {
        let (is_push, is_deleted) = (self.push, self.deleted);
        let values = self.row.map(|it| it.into_iter().map(shown).collect());
        (values.map(|values| Output::Row(Row { values, is_deleted })))
            .or(self
                .columns
                .map(|columns| Output::Columns { columns, is_push }))
            .or(self.progress.map(Output::Progress))
            .or(self.warning.map(Output::Warning))
            .or(self.message.map(Output::Message))
    }
}

fn shown(value: &RawValue) -> Option<String> {
    let text = serde_json::from_str::<Option<String>>(value.get());
    let text = text.unwrap_or_else(|_| Some(value.get().to_owned()))?;
    Some(match text.len() <= SQL_VALUE_BYTES {
        true => text,
        false => format!("{}…", &text[..text.floor_char_boundary(SQL_VALUE_BYTES)]),
    })
}

#[derive(Clone, Debug)]
pub struct SqlWorker {
    /// The URL without a trailing slash.
    url: String,
    /// Whether requests are encrypted or stay on this machine.
    is_private: bool,
    http: HttpSettings,
    calls: Arc<Semaphore>,
}

impl SqlWorker {
    /// Validates the settings, and makes no request. `prefix` starts the names of the flags.
    pub fn new(settings: &ConsoleSettings, prefix: &str) -> Result<Option<SqlWorker>, String> {
        let url = settings.sql.as_ref().map(|(url, by)| {
            let expected = "expected a URL without credentials, such as http://127.0.0.1:8088";
            parse(url).ok_or(format!("{by}: {expected}"))
        });
        let url = url.transpose()?;
        let is_https = url.as_ref().and_then(Uri::scheme_str) == Some("https");
        let tls = match (&settings.sql_truststore, is_https) {
            (None, false) => None,
            (Some((_, by)), false) => return Err(format!("{by}: needs {prefix}sql https://...")),
            (Some((path, by)), true) => {
                let lookup = |name: &str| match name {
                    "ssl.truststore.type" => Some("PEM".to_owned()),
                    "ssl.truststore.location" => Some(path.display().to_string()),
                    _ => None,
                };
                let keys = ClientKeys::load(&lookup, |why| eprintln!("ottla: console: {why}"));
                Some(keys.map_err(|why| format!("{by}: {why}"))?)
            }
            (None, true) => {
                let config = ottla_pki::https_client_config();
                let config = config.map_err(|why| format!("{why}: set {prefix}sql-truststore"))?;
                Some(ClientKeys::new(move || Some(config.clone())))
            }
        };
        Ok(url.map(|url| SqlWorker {
            is_private: is_https || url.host().is_some_and(is_loopback),
            url: url.to_string().trim_end_matches('/').to_owned(),
            http: HttpSettings {
                tls,
                connect_timeout: SQL_LIST_TIMEOUT,
                read_timeout: SQL_LIST_TIMEOUT,
            },
            calls: Arc::new(Semaphore::new(SQL_CALLS)),
        }))
    }

    /// The persistent queries.
    pub async fn queries(&self, user: Option<Credentials<'_>>) -> Result<Vec<Query>, Problem> {
        self.call(user, |call| {
            let request = call.agent.get(format!("{}/queries", call.url));
            let body = call.accept(call.authorize(request).call())?;
            let json = read_limited(body.into_reader(), SQL_LINE_BYTES);
            let json = json.map_err(|why| call.failed(why))?;
            serde_json::from_slice(&json).map_err(|_| call.invalid())
        })
        .await
    }

    /// Runs statements until one fails. Dropping the receiver of `output` cancels them.
    pub async fn execute(
        &self,
        user: Option<Credentials<'_>>,
        sql: String,
        is_read_only: bool,
        output: mpsc::Sender<Output>,
    ) -> Result<(), Problem> {
        self.call(user, move |call| {
            let request = call.agent.post(format!("{}/query", call.url)).config();
            let request = request.timeout_recv_response(None).timeout_recv_body(None);
            let request = request.timeout_per_read(Some(SQL_SILENCE)).build();
            let request = call.authorize(request).content_type("application/json");
            let json = serde_json::json!({ "sql": sql, "read_only": is_read_only });
            let body = call.accept(request.send(json.to_string()))?;
            call.forward(BufReader::new(body.into_reader()), &output)
        })
        .await
    }

    /// Runs blocking work. It keeps its permit until it ends, even if the browser has left.
    async fn call<T: Send + 'static>(
        &self,
        user: Option<Credentials<'_>>,
        work: impl FnOnce(&Call) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        if user.is_some() && !self.is_private {
            return Err(Problem::unavailable(format!(
                "Your password would reach the SQL worker at {} unencrypted. Serve the worker \
                 with TLS, and give the console its https:// URL.",
                self.url
            )));
        }
        let busy = |_| Problem::unavailable("The SQL worker is slow to respond. Try again.");
        let permit = self.calls.clone().try_acquire_owned().map_err(busy)?;
        let call = Call {
            agent: agent(&self.http),
            url: self.url.clone(),
            authorization: user.map(|it| match it.mechanism {
                OAUTH => format!("Bearer {}", it.secret),
                _ => format!("Basic {}", STANDARD.encode([it.user, it.secret].join(":"))),
            }),
        };
        let result = offload(move || {
            let _permit = permit;
            work(&call)
        });
        result.await?
    }
}

fn parse(url: &str) -> Option<Uri> {
    let parsed: Uri = url.parse().ok()?;
    let is_http = matches!(parsed.scheme_str(), Some("http" | "https"));
    let has_host = parsed.host().is_some_and(|it| !it.is_empty());
    (is_http && has_host && !url.contains(['@', '?', '#'])).then_some(parsed)
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback())
}

/// One request of one user.
struct Call {
    agent: Agent,
    url: String,
    authorization: Option<String>,
}

impl Call {
    fn authorize<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        match &self.authorization {
            Some(value) => request.header("Authorization", value),
            None => request,
        }
    }

    fn failed(&self, why: impl std::fmt::Display) -> Problem {
        let url = &self.url;
        Problem::unavailable(format!(
            "The call to the SQL worker at {url} failed: {why}. Check that `ottla sql serve` runs \
             there."
        ))
    }

    fn invalid(&self) -> Problem {
        self.failed("its response is not that of a worker")
    }

    /// The body of a successful response.
    fn accept(
        &self,
        response: Result<hyper::Response<Body>, ureq::Error>,
    ) -> Result<Body, Problem> {
        let response = response.map_err(|why| self.failed(describe(why)))?;
        let (head, body) = response.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let json = read_limited(body.into_reader(), SQL_LINE_BYTES).ok();
        let line = json
            .as_ref()
            .and_then(|it| serde_json::from_slice::<Line>(it).ok());
        Err(match line.and_then(|it| it.message.or(it.error)) {
            Some(why) => Problem::new(head.status, format!("The SQL worker responded: {why}")),
            None => self.failed(format!("it responded with HTTP status {}", head.status)),
        })
    }

    fn forward(
        &self,
        mut body: impl BufRead,
        output: &mpsc::Sender<Output>,
    ) -> Result<(), Problem> {
        let interrupted = |why: &str| {
            self.failed(format!(
                "{why}. A statement that had started may have taken effect"
            ))
        };
        let mut bytes = Vec::new();
        while !output.is_closed() {
            bytes.clear();
            let read = (&mut body)
                .take(SQL_LINE_BYTES as u64)
                .read_until(b'\n', &mut bytes);
            read.map_err(|why| interrupted(&describe(why.into()).to_string()))?;
            if bytes.len() == SQL_LINE_BYTES {
                let most = SQL_LINE_BYTES >> 20;
                let why = format!("A row has over {most} MiB: select less, or use `ottla sql`.");
                return Err(Problem::invalid(why));
            }
            if !bytes.ends_with(b"\n") {
                return Err(interrupted("it closed the connection"));
            }
            let line: Line = serde_json::from_slice(&bytes).map_err(|_| self.invalid())?;
            if let Some(error) = line.error {
                return Err(Problem::invalid(error));
            }
            if line.done || (line.into_output()).is_some_and(|it| output.blocking_send(it).is_err())
            {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::Blocking;
    use ottla_settings::address::Address;

    use super::*;

    /// The values of the rows, and the error.
    fn forward(body: &str) -> (Vec<Vec<Option<String>>>, Option<String>) {
        let call = Call {
            agent: agent(&HttpSettings::default()),
            url: "http://worker".into(),
            authorization: None,
        };
        let (sender, mut receiver) = mpsc::channel(9);
        let result = call.forward(body.as_bytes(), &sender);
        let mut rows = Vec::new();
        while let Ok(Output::Row(row)) = receiver.try_recv() {
            rows.push(row.values);
        }
        (rows, result.err().map(|it| it.message))
    }

    #[test]
    fn values_keep_their_digits_and_are_shortened_between_characters() {
        let long = format!("a{}", "é".repeat(SQL_VALUE_BYTES));
        let row =
            format!(r#"{{"row":[null,"null",12345678901234567890.10,{{"a":[1]}},"{long}"]}}"#);
        let (rows, error) = forward(&format!("{{\"future\":1}}\n{row}\n{{\"done\":true}}\n"));
        let start = format!("{}…", &long[..SQL_VALUE_BYTES - 1]);
        let texts = ["null", "12345678901234567890.10", r#"{"a":[1]}"#, &start];
        let expected = [None]
            .into_iter()
            .chain(texts.map(|it| Some(it.to_owned())));
        assert_eq!((rows, error), (vec![expected.collect()], None));
    }

    #[test]
    fn incomplete_or_foreign_response_is_an_error() {
        for (body, needle) in [
            ("{\"row\":[1]}\n", "closed the connection"),
            ("{\"row\":[1", "closed the connection"),
            ("<html>\n", "not that of a worker"),
            ("{\"error\":\"no topic\"}\n{\"done\":true}\n", "no topic"),
            (&" ".repeat(SQL_LINE_BYTES + 1), "over 8 MiB"),
        ] {
            assert!(forward(body).1.unwrap().contains(needle), "{needle}");
        }
    }

    /// The check precedes the work, which here makes no request.
    #[test]
    fn credentials_need_tls_or_loopback() {
        let call = |url: &str, user| {
            let settings = ConsoleSettings {
                address: (Address::parse("127.0.0.1:0").unwrap(), String::new()),
                url: None,
                keystore: None,
                sql: Some((url.into(), String::new())),
                sql_truststore: None,
            };
            let worker = SqlWorker::new(&settings, "").unwrap().unwrap();
            let header = worker.call(user, |call| Ok(call.authorization.clone()));
            header.wait().map_err(|it| it.message)
        };
        let user = Some(Credentials {
            mechanism: "PLAIN",
            user: "a",
            secret: "b",
        });
        for url in ["http://localhost:1", "http://127.0.0.2", "http://[::1]:1/"] {
            assert_eq!(call(url, user), Ok(Some("Basic YTpi".into())));
        }
        let remote = "http://localhost.example";
        assert!(call(remote, user).unwrap_err().contains("unencrypted"));
        assert_eq!(call(remote, None), Ok(None));
    }
}
