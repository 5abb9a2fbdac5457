//! One user's client for the Schema Registry. Its calls block, so they run on other threads.
//!
//! Invariant: if users log in with SASL, the registry gets only credentials that the user has
//! entered, and the Kafka password only if it is the node's own or `SASL_INHERIT` is set.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_operations::offload::offload;
use ottla_operations::schemas::list;
use ottla_schema_client::{Credentials, Error, Listing, Registry, Settings, Version};
use ottla_web::OAUTH;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::fields::Fields;
use crate::limits::{CALL_TIMEOUT, REGISTRY_CALLS, REGISTRY_TIMEOUT};
use crate::problem::Problem;
use crate::target::Target;

/// How long the automatic updates of a page reuse the list of subjects.
const LISTING_AGE: Duration = Duration::from_secs(10);

pub struct Schemas {
    pub registry: Registry,
    calls: Arc<Semaphore>,
    listing: RefCell<Option<(Instant, Rc<Vec<Version>>)>>,
}

/// Whether the login form has fields for the registry's own credentials.
pub fn has_own_login(target: &Target) -> bool {
    let access = &target.connection.registry;
    !target.mechanisms.is_empty() && access.url().is_some() && !access.inherits()
}

fn settings(target: &Target) -> Result<Option<Settings>, Error> {
    if let Some(node) = &target.registry {
        let mut settings = Settings::new(&node.url);
        settings.keys = node.keys.clone();
        return Ok(Some(settings));
    }
    let mut connection = target.connection.clone();
    if !target.mechanisms.is_empty() {
        connection.registry.forget_credentials();
    }
    connection.registry_settings()
}

impl Schemas {
    /// Makes no request. `login` has the user's Kafka credentials, and the form that they are from.
    pub fn connect(
        target: &Target,
        login: Option<(&ottla_web::Credentials<'_>, &Fields)>,
    ) -> Result<Option<Schemas>, Error> {
        let Some(mut settings) = settings(target)? else {
            return Ok(None);
        };
        if let Some((kafka, fields)) = login {
            let (user, secret) = match has_own_login(target) {
                true => (fields.raw("registry-user"), fields.raw("registry-password")),
                false if kafka.mechanism == OAUTH => ("", kafka.secret),
                false => (kafka.user, kafka.secret),
            };
            settings.credentials = match (user, secret) {
                (_, "") => None,
                ("", token) => Some(Credentials::Bearer(token.trim().into())),
                (user, password) => Some(Credentials::Basic {
                    user: user.to_owned(),
                    password: password.into(),
                }),
            };
        }
        settings.timeout = REGISTRY_TIMEOUT;
        Ok(Some(Schemas {
            registry: Registry::at(settings, target.registry_address)?,
            calls: Arc::new(Semaphore::new(REGISTRY_CALLS)),
            listing: RefCell::default(),
        }))
    }

    /// Runs blocking work. It keeps its permit until it ends, even if the browser has left.
    pub async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Registry) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Problem> {
        let permit = timeout(CALL_TIMEOUT, self.calls.clone().acquire_owned()).await;
        let busy = || Problem::unavailable("The Schema Registry is slow to respond. Try again.");
        let permit = permit.ok().and_then(Result::ok).ok_or_else(busy)?;
        let registry = self.registry.clone();
        let result = offload(move || {
            let _permit = permit;
            work(&registry)
        });
        Ok(result.await??)
    }

    /// The latest version of each subject, without its text.
    pub async fn latest(&self, may_be_old: bool) -> Result<Rc<Vec<Version>>, Problem> {
        let cached = self.listing.borrow().clone();
        if let Some((_, versions)) = cached.filter(|it| may_be_old && it.0.elapsed() < LISTING_AGE)
        {
            return Ok(versions);
        }
        let listing = Listing {
            latest_only: true,
            ..Listing::default()
        };
        let mut versions = self.call(move |it| list(it, &listing)).await?;
        versions
            .iter_mut()
            .for_each(|it| it.definition.text = String::new());
        let versions = Rc::new(versions);
        self.listing
            .replace(Some((Instant::now(), versions.clone())));
        Ok(versions)
    }
}
