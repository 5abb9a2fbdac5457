//! A request that has passed all guards, as the pages see it.

use std::net::IpAddr;
use std::rc::Rc;

use ottla_operations::offload::offload;
use ottla_operations::records::Codec;
use ottla_schema_client::Registry;
use tokio::sync::OwnedSemaphorePermit;

use crate::app::App;
use crate::fields::Fields;
use crate::limits;
use crate::monitor::Monitor;
use crate::problem::Problem;
use crate::registry::Schemas;
use crate::session::Session;

#[derive(Clone)]
pub struct Visit {
    pub app: Rc<App>,
    /// The browser's address.
    pub peer: IpAddr,
    pub session: Rc<Session>,
    pub path: String,
    /// The fields of the query string, then those of the form.
    pub fields: Fields,
    /// Whether this is a POST, which has the right `Origin` and CSRF token.
    pub is_post: bool,
    /// Whether the script sent it, to update parts of a page.
    pub is_refresh: bool,
}

impl Visit {
    pub fn monitor(&self) -> &Monitor {
        &self.session.monitor
    }

    pub fn schemas(&self) -> Result<&Schemas, Problem> {
        let missing = || Problem::not_found("This console has no Schema Registry.");
        self.monitor().schemas.as_ref().ok_or_else(missing)
    }

    pub fn registry(&self) -> Option<Registry> {
        self.schemas().ok().map(|it| it.registry.clone())
    }

    /// A codec for the user's registry. Use it only within [`Visit::convert`], or in a scan.
    pub fn codec(&self) -> Codec {
        Codec::default().with_registry(self.registry())
    }

    /// Decodes or encodes records, on another thread if that may block.
    pub async fn convert<T: Send + 'static>(
        codec: Codec,
        work: impl FnOnce(&Codec) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        match codec.has_registry() {
            true => Ok(offload(move || work(&codec)).await?),
            false => Ok(work(&codec)),
        }
    }

    pub fn can_change(&self) -> bool {
        !self.app.target.read_only
    }

    /// Whether the user has pressed the button that performs an action.
    pub fn is_confirmed(&self) -> bool {
        self.is_post && !self.is_refresh && self.fields.has("confirm")
    }

    /// The command `ottla WORDS..` for this cluster.
    pub fn command(&self, words: &[&str]) -> String {
        self.app.target.connection.command(words)
    }

    /// The command `ottla WORDS.. NAME FLAGS..`, with flags such as `--key=7`.
    pub fn command_on(&self, words: &[&str], name: &str, flags: &[String]) -> String {
        let flags: Vec<&str> = flags.iter().flat_map(|it| split(it)).collect();
        match name.starts_with('-') {
            true => self.command(&[words, &flags, &["--", name]].concat()),
            false => self.command(&[words, &[name], &flags].concat()),
        }
    }

    /// Waits for its turn to handle a complete record. `None` if the session has ended.
    pub async fn await_record_permits(&self) -> Option<[OwnedSemaphorePermit; 2]> {
        // The session's permit comes first, so that its backlog does not queue ahead of others.
        let own = self.session.record_requests.clone().acquire_owned().await;
        let own = own.ok()?;
        let shared = self.app.record_requests.clone().acquire_owned().await;
        Some([own, shared.ok()?])
    }

    /// Like [`Visit::command_on`], for a command that uses the Schema Registry.
    pub fn schema_command(&self, words: &[&str], name: &str, flags: &[String]) -> String {
        let mut flags = flags.to_vec();
        let target = &self.app.target;
        if let Some(node) = &target.registry {
            flags.push(format!("--registry={}", node.url));
            if !target.mechanisms.is_empty() {
                let inherit = ["-X", "basic.auth.credentials.source=SASL_INHERIT"];
                flags.extend(inherit.map(String::from));
            }
        }
        self.command_on(words, name, &flags)
    }

    /// Reserves one of the session's and one of the console's scans.
    pub fn reserve_scan(&self) -> Result<[OwnedSemaphorePermit; 2], Problem> {
        let permits = [&self.session.scans, &self.app.scans];
        match permits.map(|it| it.clone().try_acquire_owned()) {
            [Ok(own), Ok(shared)] => Ok([own, shared]),
            _ => Err(Problem::unavailable(format!(
                "Too many searches, live tails and SQL statements are running: the limits are {} \
                 per session and {} in all. Close one and try again.",
                limits::SCANS_PER_SESSION,
                limits::SCANS
            ))),
        }
    }
}

/// `--flag value` is easier to read than `--flag=value`, unless the value looks like a flag.
fn split(flag: &str) -> Vec<&str> {
    match flag.split_once('=') {
        Some((name, value)) if name.starts_with("--") && !value.starts_with('-') => {
            vec![name, value]
        }
        _ => vec![flag],
    }
}
