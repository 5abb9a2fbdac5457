//! The sender of a request, with the Kafka clients that act in their name.
//!
//! An open Kafka connection outlives a changed password, so `Caller::verify` logs in again on a
//! new one after [`limits::LOGIN_VALIDITY`].

use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::Instant;

use ottla_client::{Admin, Builder, Consumer, Error, ErrorCode, Producer};
use ottla_operations::connection::Connection;
use tokio::sync::Mutex;

use crate::credentials::{Clients, Credentials, LoginFailure};
use crate::error::ApiError;
use crate::limits;
use crate::permission::{ListPermissions, Permission, Permissions};

/// The code of a failed login.
pub(crate) const UNAUTHENTICATED: u32 = 40101;

/// Kafka's limit for the name of a topic.
const TOPIC_BYTES: usize = 249;

/// The sender of a request. All requests with the same credentials share one.
pub struct Caller {
    user: String,
    /// One entry for each mechanism that may work. The last one that did is first.
    clients: RefCell<Vec<Clients>>,
    /// When the last login ended, and its result. `None` if the cluster has no logins.
    login: Option<Mutex<Option<Login>>>,
    admin: RefCell<Option<Admin>>,
    state: OnceCell<Rc<dyn Any>>,
    pub(crate) last_used: Cell<Instant>,
}

type Login = (Instant, Result<(), ApiError>);

impl Caller {
    /// `user` is `None` on a cluster without logins. `clients` is not empty.
    pub(crate) fn new(user: Option<&str>, clients: Vec<Clients>) -> Caller {
        Caller {
            user: user.unwrap_or_default().to_owned(),
            clients: RefCell::new(clients),
            login: user.map(|_| Mutex::new(None)),
            admin: RefCell::default(),
            state: OnceCell::new(),
            last_used: Cell::new(Instant::now()),
        }
    }

    /// The SASL user name. It is empty without a login, and with a token.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Checks that the credentials are still valid.
    pub(crate) async fn verify(&self) -> Result<(), ApiError> {
        let now = Instant::now();
        self.last_used.set(now);
        let Some(login) = &self.login else {
            return Ok(());
        };
        let mut last = login.lock().await;
        match &*last {
            // Concurrent requests share one attempt.
            Some((at, result)) if now <= *at => result.clone(),
            Some((at, Ok(()))) if at.elapsed() < limits::LOGIN_VALIDITY && !self.has_expired() => {
                Ok(())
            }
            _ => {
                let result = self.log_in().await;
                *last = Some((Instant::now(), result.clone()));
                result
            }
        }
    }

    fn has_expired(&self) -> bool {
        self.clients.borrow()[0].has_expired()
    }

    async fn log_in(&self) -> Result<(), ApiError> {
        let (candidates, mut rejection) = (self.clients.borrow().clone(), "");
        for (at, clients) in candidates.iter().enumerate() {
            match clients.log_in().await {
                Ok(admin) => {
                    self.clients.borrow_mut().swap(0, at);
                    self.admin.replace(Some(admin));
                    return Ok(());
                }
                Err(LoginFailure::Rejected(why)) => rejection = why,
                Err(LoginFailure::Unreachable(why)) => return Err(unreachable(&why)),
            }
        }
        Err(rejected(rejection))
    }

    /// Whether the caller has logged in. Otherwise the cluster has no ACLs.
    pub fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Whether the ACLs give the caller a permission on a topic, which need not exist.
    pub async fn may(&self, permission: Permission, topic: &str) -> Result<bool, ApiError> {
        Ok(!self.has_login() || self.permissions_on([topic]).await?.allow(permission, topic))
    }

    /// The caller's permissions on topics that need not exist. The brokers audit each denial.
    pub async fn permissions_on<'a>(
        &self,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<Permissions, ApiError> {
        let topics = topics.into_iter().filter(|it| it.len() <= TOPIC_BYTES);
        let topics: Vec<String> = topics.map(str::to_owned).collect();
        let mut all = Permissions::default();
        for chunk in topics.chunks(limits::CHECKED_TOPICS) {
            let call = ListPermissions(Some(chunk.to_vec()));
            all.0.extend(self.list_permissions(call).await?.0);
        }
        Ok(all)
    }

    /// The caller's permissions on all topics that exist. The brokers audit nothing.
    pub async fn permissions(&self) -> Result<Permissions, ApiError> {
        self.list_permissions(ListPermissions(None)).await
    }

    async fn list_permissions(&self, call: ListPermissions) -> Result<Permissions, ApiError> {
        let found = async { self.admin()?.run(call).await }.await;
        found.map_err(|why| {
            match why.is(ErrorCode::SaslAuthenticationFailed) || self.has_expired() {
                true => rejected("the credentials are no longer valid"),
                false => unreachable(&why),
            }
        })
    }

    /// Like [`Caller::may`], but a missing permission is error 40301.
    pub async fn require(&self, permission: Permission, topic: &str) -> Result<(), ApiError> {
        if self.may(permission, topic).await? {
            return Ok(());
        }
        let topic: String = topic.chars().take(TOPIC_BYTES).collect();
        // Unlike Read and Write, AlterConfigs does not imply the Describe that the check needs.
        let also = match permission {
            Permission::AlterConfigs => "Describe and ",
            Permission::Read | Permission::Write | Permission::Describe => "",
        };
        let why =
            format!("this request needs ACLs that allow {also}{permission:?} on topic {topic}");
        Err(ApiError::new(40301, why))
    }

    /// The caller's admin client.
    pub fn admin(&self) -> Result<Admin, Error> {
        let mut slot = self.admin.borrow_mut();
        match &*slot {
            Some(admin) => Ok(admin.clone()),
            None => Ok(slot
                .insert(self.clients.borrow()[0].admin().build()?)
                .clone()),
        }
    }

    /// Configures a new producer.
    pub fn producer(&self) -> Builder<Producer> {
        self.clients.borrow()[0].producer()
    }

    /// The service's own state for this caller, which `make` creates on first use.
    pub fn state<T: 'static>(&self, make: impl FnOnce() -> T) -> Rc<T> {
        let state = self.state.get_or_init(|| Rc::new(make())).clone();
        state.downcast().expect("a service has one type of state")
    }

    /// The caller's credentials, for a request to the node's own Schema Registry.
    pub fn with_credentials<T>(&self, read: impl FnOnce(Option<Credentials<'_>>) -> T) -> T {
        read(self.clients.borrow()[0].credentials())
    }

    /// The settings of the caller's clients, for work on another thread.
    pub fn connection(&self) -> Connection {
        self.clients.borrow()[0].connection().clone()
    }

    /// Configures a new consumer.
    pub fn consumer(&self) -> Builder<Consumer> {
        self.clients.borrow()[0].consumer()
    }
}

fn rejected(why: &str) -> ApiError {
    ApiError::new(UNAUTHENTICATED, format!("the login failed: {why}"))
}

fn unreachable(error: &Error) -> ApiError {
    ApiError::new(50301, format!("the cluster is unreachable: {error}"))
}
