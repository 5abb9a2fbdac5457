//! Gives `object_store` the HTTP client that the OAuth and Schema Registry clients use.
//!
//! A request blocks its thread, which runs nothing else. The body of an error response is reduced
//! to its error code, because S3 repeats the access key id and the session token in it.

use std::io::Read;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use ottla_oauth::HttpSettings;
use ottla_oauth::client::{agent, describe};
use ottla_pki::ClientKeys;
use ureq::Agent;
use ureq::http::Request;

use crate::download::download;

/// The largest response. A chunk exceeds 4 MiB only by one batch.
const MAX_BYTES: u64 = 1 << 31;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The limit for each of sending the request, waiting for the response and reading it.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct Http {
    settings: HttpSettings,
    /// An agent keeps only a few idle connections, so each concurrent request has its own.
    idle: Arc<Mutex<Vec<Agent>>>,
}

fn failed(why: impl ToString) -> HttpError {
    HttpError::new(
        HttpErrorKind::Unknown,
        std::io::Error::other(why.to_string()),
    )
}

/// The `<Code>` of an error in the XML of S3, GCS or Azure.
fn error_code(body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let code = body.split_once("<Code>").map_or("", |it| it.1).chars();
    code.take_while(char::is_ascii_alphanumeric)
        .take(64)
        .collect()
}

impl Http {
    pub(crate) fn new() -> Http {
        let roots = OnceLock::new();
        let load = || ottla_pki::https_client_config().ok();
        Http {
            settings: HttpSettings {
                tls: Some(ClientKeys::new(move || roots.get_or_init(load).clone())),
                connect_timeout: CONNECT_TIMEOUT,
                read_timeout: TRANSFER_TIMEOUT,
            },
            idle: Arc::default(),
        }
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let parts: Vec<_> = HttpResponseBody::new(body)
            .bytes_stream()
            .try_collect()
            .await?;
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let agent = idle().pop().unwrap_or_else(|| agent(&self.settings));
        let response = match &parts[..] {
            _ if matches!(head.method.as_str(), "GET" | "HEAD" | "DELETE") => {
                agent.run(Request::from_parts(head, ()))
            }
            [only] => agent.run(Request::from_parts(head, &only[..])),
            all => agent.run(Request::from_parts(head, all.concat())),
        };
        let (head, body) = response.map_err(|it| failed(describe(it)))?.into_parts();
        let expected = body.content_length().unwrap_or(0);
        let content = download(body.into_reader().take(MAX_BYTES), expected);
        let mut content = content.map_err(|it| failed(describe(it.into())))?;
        idle().push(agent);
        if !head.status.is_success() {
            let code = error_code(&content);
            // This has the same status as a missing object.
            if matches!(&*code, "NoSuchBucket" | "ContainerNotFound") {
                return Err(failed("the bucket does not exist: create it"));
            }
            content = code.into();
        }
        Ok(HttpResponse::from_parts(head, content.into()))
    }
}

impl HttpService for Http {
    fn call<'a, 'future>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'a: 'future,
    {
        self.send(request).boxed()
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
