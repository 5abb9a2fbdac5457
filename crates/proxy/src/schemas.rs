//! One caller's client for the node's Schema Registry. Its calls block, so they run on other
//! threads.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use ottla_schema_client::{
    Credentials, Error, Options, Registry, Serializer, Settings, Source, Writer,
};
use ottla_web::limits::CALL_TIMEOUT;
use ottla_web::{ApiError, Caller, OAUTH, RegistryAccess};
use tokio::task::spawn_blocking;

use crate::errors::{self, BAD_SCHEMA};
use crate::limits;

/// Selects the schema for the keys or the values of a topic.
#[derive(Clone, PartialEq, Eq)]
pub struct Choice {
    pub topic: String,
    pub source: Source,
    pub options: Options,
}

pub struct Schemas {
    /// `None` if the node has no registry.
    registry: Option<Result<Registry, Error>>,
    /// The recent schemas, with the newest first.
    writers: RefCell<VecDeque<(Instant, Choice, Arc<Writer>)>>,
}

impl Schemas {
    pub fn new(
        access: Option<&RegistryAccess>,
        address: Option<SocketAddr>,
        caller: &Caller,
    ) -> Schemas {
        Schemas {
            registry: access.map(|it| connect(it, address, caller)),
            writers: RefCell::default(),
        }
    }

    pub fn registry(&self) -> Result<Option<Registry>, ApiError> {
        let registry = self.registry.clone().transpose();
        registry.map_err(|why| errors::error(500, why))
    }

    /// Looks up or registers a schema.
    pub async fn writer(&self, choice: Choice) -> Result<Arc<Writer>, ApiError> {
        if let Some(writer) = self.cached(&choice) {
            return Ok(writer);
        }
        let registry = self.registry()?.ok_or_else(|| {
            let why = "this node has no Schema Registry: start it with --schema-registry";
            ApiError::new(BAD_SCHEMA, why)
        })?;
        let it = choice.clone();
        let find = move || Serializer::new(&registry, it.source, it.options)?.writer(&it.topic);
        let found = spawn_blocking(find).await;
        let writer = (found.map_err(|why| errors::error(500, why))?).map_err(errors::schema)?;
        let mut writers = self.writers.borrow_mut();
        writers.push_front((Instant::now(), choice, writer.clone()));
        writers.truncate(limits::WRITERS);
        Ok(writer)
    }

    fn cached(&self, choice: &Choice) -> Option<Arc<Writer>> {
        let mut writers = self.writers.borrow_mut();
        writers.retain(|it| it.0.elapsed() < limits::SCHEMA_AGE);
        let found = writers.iter().find(|it| it.1 == *choice);
        found.map(|it| it.2.clone())
    }
}

fn connect(
    access: &RegistryAccess,
    address: Option<SocketAddr>,
    caller: &Caller,
) -> Result<Registry, Error> {
    let mut settings = Settings::new(&access.url);
    settings.keys = access.keys.clone();
    settings.timeout = CALL_TIMEOUT;
    settings.credentials = caller.with_credentials(|login| {
        login.map(|it| match it.mechanism == OAUTH {
            true => Credentials::Bearer(it.secret.into()),
            false => Credentials::Basic {
                user: it.user.into(),
                password: it.secret.into(),
            },
        })
    });
    Registry::at(settings, address)
}
