//! A client of Iceberg's REST catalog API.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Version;
use super::http::{Http, Response, escape};
use crate::error::Result;
use crate::format::{MAIN, Metadata, Update};

/// A REST catalog.
pub struct RestCatalog {
    http: Http,
    routes: OnceLock<Routes>,
    store_options: String,
    vends_credentials: bool,
    /// The token that came with the last load of a table, by the table's name.
    table_tokens: Mutex<HashMap<String, String>>,
}

/// The server's choices for its URLs.
struct Routes {
    namespaces: String,
    separator: String,
}

impl Routes {
    fn tables(&self, levels: &[&str]) -> String {
        let levels: Vec<String> = levels.iter().map(|it| escape(it)).collect();
        format!(
            "{}/{}/tables",
            self.namespaces,
            levels.join(&self.separator)
        )
    }

    fn table(&self, table: &str) -> String {
        let (levels, name) = split(table);
        format!("{}/{}", self.tables(&levels), escape(name))
    }
}

/// The levels of a table's namespace, and its own name.
fn split(table: &str) -> (Vec<&str>, &str) {
    let (namespace, name) = table.rsplit_once('.').unwrap_or(("default", table));
    (namespace.split('.').collect(), name)
}

fn version(response: &Response) -> Result<Version> {
    #[derive(Deserialize)]
    struct Loaded<'a> {
        #[serde(rename = "metadata-location")]
        location: String,
        #[serde(borrow)]
        metadata: &'a RawValue,
    }
    let Loaded { location, metadata } = response.json()?;
    let metadata = Metadata::decode(metadata.get().as_bytes(), &location)?;
    Ok(Version {
        location,
        metadata,
        access: response.json()?,
    })
}

impl RestCatalog {
    /// Validates a URL and its `name=value` options, without contacting the server. Without a lake,
    /// the client requests credentials for each table, and adds them to `store_options`.
    pub fn new(
        url: &str,
        options: &str,
        store_options: &str,
        has_lake: bool,
    ) -> std::result::Result<RestCatalog, String> {
        let mut http = Http::new(url, options, store_options)?;
        let vends_credentials = match http.option("vended-credentials") {
            Some(text) => text
                .parse()
                .map_err(|_| "vended-credentials must be true or false")?,
            None => !has_lake,
        };
        if vends_credentials {
            http.add_header("X-Iceberg-Access-Delegation", "vended-credentials");
        }
        Ok(RestCatalog {
            http,
            routes: OnceLock::new(),
            store_options: store_options.to_owned(),
            vends_credentials,
            table_tokens: Mutex::default(),
        })
    }

    pub(super) fn store_options(&self) -> &str {
        &self.store_options
    }

    pub(super) fn vends_credentials(&self) -> bool {
        self.vends_credentials
    }

    pub(super) fn is_s3_tables(&self) -> bool {
        self.http.option("signing-name") == Some("s3tables")
    }

    fn table_tokens(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.table_tokens
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn routes(&self) -> Result<&Routes> {
        if let Some(routes) = self.routes.get() {
            return Ok(routes);
        }
        let path = match self.http.option("warehouse") {
            Some(warehouse) => format!("config?warehouse={}", escape(warehouse)),
            None => "config".to_owned(),
        };
        let url = &self.http.url;
        let config: Value = self
            .http
            .call(&format!("{url}/v1/{path}"), None, None)?
            .json()?;
        let setting = |name: &str| {
            let chosen = config["overrides"][name]
                .as_str()
                .or(self.http.option(name));
            chosen.or(config["defaults"][name].as_str())
        };
        // The token must not leave TLS.
        let is_safe = |other: &&str| other.starts_with("https://") || url.starts_with("http://");
        let url = config["overrides"]["uri"]
            .as_str()
            .filter(is_safe)
            .unwrap_or(url);
        let url = url.trim_end_matches('/');
        let namespaces = match setting("prefix").unwrap_or_default().trim_matches('/') {
            "" => format!("{url}/v1/namespaces"),
            prefix => format!("{url}/v1/{prefix}/namespaces"),
        };
        let separator = setting("namespace-separator").unwrap_or("%1F").to_owned();
        Ok(self.routes.get_or_init(|| Routes {
            namespaces,
            separator,
        }))
    }

    pub(super) fn load(&self, table: &str) -> Result<Option<Version>> {
        let response = self.http.call(&self.routes()?.table(table), None, None)?;
        if response.status == 404 && response.message().is_some() {
            return Ok(None);
        }
        let version = version(&response)?;
        match version.access.token() {
            Some(token) => self.table_tokens().insert(table.to_owned(), token.clone()),
            None => self.table_tokens().remove(table),
        };
        Ok(Some(version))
    }

    /// The catalog may assign other ids than those of `metadata`.
    pub(super) fn create(&self, table: &str, metadata: &Metadata) -> Result<Version> {
        let routes = self.routes()?;
        let (levels, name) = split(table);
        for depth in 1..=levels.len() {
            let request = json!({"namespace": levels[..depth], "properties": {}});
            let response = self.http.call(&routes.namespaces, None, Some(&request))?;
            // A user who may not create namespaces can still use an existing one.
            if !matches!(response.status, 403 | 405 | 406 | 409) {
                response.json::<IgnoredAny>()?;
            }
        }
        let mut properties = metadata.properties.clone();
        properties.insert("format-version".into(), "2".into());
        let request = json!({
            "name": name,
            "schema": metadata.schema(),
            "partition-spec": metadata.partition_specs[0],
            "stage-create": false,
            "properties": properties,
        });
        let create = |request: &Value| self.http.call(&routes.tables(&levels), None, Some(request));
        if metadata.location.is_empty() {
            return version(&create(&request)?);
        }
        let mut located = request.clone();
        located["location"] = json!(metadata.location);
        let response = create(&located)?;
        // Polaris allows only some locations, and other catalogs none. Glue requires one.
        if matches!(response.status, 400 | 403 | 422)
            && let Ok(created) = version(&create(&request)?)
        {
            return Ok(created);
        }
        version(&response)
    }

    pub(super) fn commit(
        &self,
        table: &str,
        base: &Metadata,
        updates: &[Update],
    ) -> Result<Version> {
        let (levels, name) = split(table);
        let request = json!({
            "identifier": {"namespace": levels, "name": name},
            "requirements": requirements(base, updates),
            "updates": updates,
        });
        let url = self.routes()?.table(table);
        let token = self.table_tokens().get(table).cloned();
        version(&self.http.call(&url, token.as_deref(), Some(&request))?)
    }
}

fn requirements(base: &Metadata, updates: &[Update]) -> Vec<Value> {
    let reference = |name: &str, id: Option<i64>| json!({"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": id});
    let id = |name: &str, id: i32| json!({"type": format!("assert-{name}"), name: id});
    let mut all = vec![
        json!({"type": "assert-table-uuid", "uuid": base.table_uuid}),
        reference(MAIN, base.current_snapshot_id),
    ];
    for update in updates {
        match update {
            Update::AddSchema { .. } => all.push(id("last-assigned-field-id", base.last_column_id)),
            Update::SetCurrentSchema { .. } => {
                all.push(id("current-schema-id", base.current_schema_id))
            }
            Update::AddSpec { .. } => {
                all.push(id("last-assigned-partition-id", base.last_partition_id))
            }
            Update::SetDefaultSpec { .. } => all.push(id("default-spec-id", base.default_spec_id)),
            Update::RemoveSnapshots { .. } => {
                let others = base.refs.iter().filter(|it| it.0 != MAIN);
                all.extend(others.map(|(name, it)| reference(name, Some(it.snapshot_id))));
            }
            Update::RemoveSnapshotRef { ref_name } => {
                all.push(reference(ref_name, Some(base.refs[ref_name].snapshot_id)));
            }
            _ => {}
        }
    }
    all
}
