//! A JSON API of a node: binds its port, guards its requests and logs their callers in.
//!
//! Each request runs in its own task. A peer that disconnects therefore never interrupts a write,
//! and a panic fails only its request.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, header};
use ottla_client::{Error, Level, Runtime};
use ottla_operations::connection::Connection;
use ottla_pki::ServerKeys;
use ottla_settings::address::Address;
use ottla_settings::failure::Failure;
use ottla_settings::local_node::LocalNode;
use ottla_settings::routes::{ApiRoute, ClientRoute};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::admission::{Admission, HostCheck};
use crate::audit::Audit;
use crate::body::Response;
use crate::error::ApiError;
use crate::guard::LocalHosts;
use crate::logins::Logins;
use crate::request::{Request, Unread};
use crate::server::{Handler, Server, Socket};
use crate::unsent::Unsent;
use crate::upload::discard;
use crate::{guard, limits};

/// Receives the log lines of an API.
pub type Log = Arc<dyn Fn(Level, &str) + Send + Sync>;

/// The routes of a JSON API. Only its server's thread uses it.
pub trait Service: 'static {
    /// The name of the thread.
    const NAME: &'static str;
    /// The content type of responses, unless the caller accepts only `application/json`.
    const CONTENT_TYPE: &'static str;

    /// Responds to a request whose caller has logged in. It runs to completion.
    fn respond(&self, request: &Request) -> impl Future<Output = Result<Response, ApiError>>;

    /// Responds to a GET of a path that needs no login.
    fn respond_public(&self, _path: &str) -> Option<Response> {
        None
    }

    /// Background work, which is dropped when the server stops or is renewed.
    fn run(&self) -> impl Future<Output = ()> {
        async {}
    }
}

/// What a [`Service`] can use.
pub struct Context {
    /// Runs the Kafka clients of the service and of its callers.
    pub runtime: Runtime,
    /// The node's log.
    pub log: Log,
    /// The node's audit log. An embedded broker's APIs have none.
    pub audit: Option<Audit>,
}

/// The port of an API whose node has not started yet.
pub struct BoundApi {
    socket: Socket,
    route: ApiRoute,
}

/// An API that is ready to serve.
pub struct Api {
    socket: Socket,
    client: ClientRoute,
    creates_topics: bool,
    connection: Connection,
    keys: Option<ServerKeys>,
    hosts: Option<HostCheck>,
    audit: Option<Audit>,
    log: Log,
}

impl BoundApi {
    /// Binds the port, unless passwords would cross a network unencrypted.
    pub fn bind(address: &(Address, String), route: &ApiRoute) -> Result<BoundApi, Failure> {
        let check = |address: SocketAddr| route.check_address(address.ip());
        Ok(BoundApi {
            socket: Socket::bind(address, check)?,
            route: route.clone(),
        })
    }

    /// Connects the API to its node. `bootstrap` has the advertised addresses of the route's
    /// listener.
    pub fn attach(self, node: &impl LocalNode, bootstrap: &str, log: Log) -> Result<Api, Error> {
        let keys = self.route.https.map(|it| node.server_keys(it));
        let keys = keys.map(|it| it.ok_or_else(|| Error::invalid("the listener has no TLS keys")));
        let mut connection = Connection::new(bootstrap);
        connection.keys = node.client_keys(self.route.client.listener);
        for it in node.redirects(self.route.client.listener) {
            connection.redirect(&it.advertised.host, it.advertised.port, it.local);
        }
        for (name, value) in &self.route.client.settings {
            connection.set(name, value)?;
        }
        Ok(Api {
            socket: self.socket,
            client: self.route.client,
            creates_topics: self.route.creates_topics,
            connection,
            keys: keys.transpose()?,
            hosts: None,
            audit: None,
            log,
        })
    }
}

impl Api {
    /// An API outside of a node. `connection` has no credentials: callers log in with one of the
    /// SASL `mechanisms`, unless there are none. With `keys`, it serves HTTPS.
    pub fn standalone(
        socket: Socket,
        keys: Option<ServerKeys>,
        connection: Connection,
        mechanisms: Vec<String>,
        log: Log,
    ) -> Api {
        Api {
            socket,
            client: ClientRoute {
                listener: 0,
                settings: Vec::new(),
                mechanisms,
                plain_users: Vec::new(),
                subject_claim: None,
                has_acls: false,
            },
            creates_topics: false,
            connection,
            keys,
            hosts: None,
            audit: None,
            log,
        }
    }

    /// Rejects callers who would bypass an ACL for their host. `listener` is the route's.
    pub fn with_host_acls(mut self, node: impl LocalNode, listener: &str) -> Api {
        self.hosts = (self.client.has_acls).then(|| HostCheck::new(node, listener));
        self
    }

    /// Gives the service the node's audit log.
    pub fn with_audit(mut self, node: impl LocalNode) -> Api {
        let subject_claim = self.client.subject_claim.clone();
        self.audit = Some(Audit {
            node: Arc::new(node),
            subject_claim,
        });
        self
    }

    /// Whether the node creates a missing topic for a producer.
    pub fn creates_topics(&self) -> bool {
        self.creates_topics
    }

    /// Starts the API's thread, which calls `make` for the service.
    pub fn serve<S: Service>(
        mut self,
        mut make: impl FnMut(&Context) -> S + Send + 'static,
    ) -> io::Result<Server> {
        let url = self.url();
        let named = self.connection.set("client.id", S::NAME);
        named.map_err(io::Error::other)?;
        let context = Context {
            runtime: Runtime::start().map_err(io::Error::other)?,
            log: self.log,
            audit: self.audit,
        };
        let (socket, client) = (self.socket, self.client);
        let is_open = self.keys.is_none() && client.mechanisms.is_empty();
        let local_hosts = match (is_open, socket.bound.ip().is_loopback()) {
            (false, _) => LocalHosts::Never,
            (true, false) => LocalHosts::Browsers,
            (true, true) => LocalHosts::Always,
        };
        socket.serve(url, self.keys, move || {
            let runtime = context.runtime.clone();
            Guarded {
                service: make(&context),
                logins: Logins::new(self.connection.clone(), &client, runtime),
                hosts: self.hosts.clone().map(Rc::new),
                local_hosts,
                buffered: Rc::default(),
                unsent: Unsent::default(),
            }
        })
    }

    /// On all interfaces, HTTPS uses the advertised host, which the certificate names.
    fn url(&self) -> String {
        let Socket { host, bound, .. } = &self.socket;
        let first = self.connection.bootstrap().split(',').next();
        let advertised = first.and_then(|it| Address::parse(it).ok());
        let host = match advertised {
            _ if !bound.ip().is_unspecified() => host.clone(),
            Some(address) if self.keys.is_some() => address.host,
            _ => "localhost".to_owned(),
        };
        let scheme = if self.keys.is_some() { "https" } else { "http" };
        let port = bound.port();
        format!("{scheme}://{}", Address { host, port })
    }
}

/// A service behind its guards.
struct Guarded<S> {
    service: S,
    logins: Logins,
    hosts: Option<Rc<HostCheck>>,
    local_hosts: LocalHosts,
    /// The bytes of the bodies of all requests in flight.
    buffered: Rc<Cell<usize>>,
    unsent: Unsent,
}

impl<S: Service> Guarded<S> {
    async fn serve(
        self: Rc<Self>,
        peer: IpAddr,
        (head, body): (Parts, Unread),
        content_type: &'static str,
    ) -> Result<Response, ApiError> {
        let has_body = body.borrow().as_ref().is_some_and(|it| !it.is_end_stream());
        guard::check(&head, has_body, self.local_hosts)?;
        if matches!(head.method, Method::GET | Method::HEAD)
            && let Some(response) = self.service.respond_public(head.uri.path())
        {
            return Ok(response);
        }
        let authorization = text(&head, header::AUTHORIZATION);
        let caller = self.logins.caller(peer, authorization).await?;
        let admission = Admission {
            caller,
            peer,
            hosts: self.hosts.clone(),
        };
        admission.check_host().await?;
        let request = Request::new((head, body), admission, content_type, self.buffered.clone())?;
        let is_read = request.method == Method::GET;
        if !is_read {
            self.unsent.check()?;
        }
        let response = self.service.respond(&request).await?;
        self.unsent.add(response, is_read)
    }
}

impl<S: Service> Handler for Guarded<S> {
    const NAME: &'static str = S::NAME;
    const CONNECTIONS: usize = limits::API_CONNECTIONS;
    const HEADER_TIMEOUT: Duration = limits::IDLE_TIMEOUT;

    async fn respond(self: Rc<Self>, peer: IpAddr, request: hyper::Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        let accept = text(&head, header::ACCEPT);
        let is_plain = accept.contains("application/json") && !accept.contains(S::CONTENT_TYPE);
        let content_type = match is_plain {
            true => "application/json",
            false => S::CONTENT_TYPE,
        };
        let scheme = text(&head, header::AUTHORIZATION).split_whitespace().next();
        let has_token = scheme.is_some_and(|it| it.eq_ignore_ascii_case("bearer"));
        let waits = head.headers.contains_key(header::EXPECT);
        let unread = Rc::new(RefCell::new(Some(body)));
        let task = spawn_local(self.serve(peer, (head, unread.clone()), content_type));
        let result = task.await.unwrap_or_else(|_| {
            let why = "the request failed because of a bug in Ottla: see the server's log";
            Err(ApiError::new(500, why))
        });
        if let Some(body) = unread.take().filter(|it| !waits && !it.is_end_stream()) {
            spawn_local(discard(body));
        }
        let mut response = result.unwrap_or_else(|error| error.response(content_type));
        if has_token && response.status() == StatusCode::UNAUTHORIZED {
            // RFC 6750, 3.1: the caller should fetch a new token.
            let challenge = header::HeaderValue::from_static("Bearer error=\"invalid_token\"");
            (response.headers_mut()).append(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }

    async fn run(&self) {
        let evict = async {
            loop {
                sleep(Duration::from_secs(30)).await;
                self.logins.evict();
            }
        };
        tokio::join!(self.service.run(), evict);
    }
}

fn text(head: &Parts, name: header::HeaderName) -> &str {
    let value = head.headers.get(name).and_then(|it| it.to_str().ok());
    value.unwrap_or_default()
}
