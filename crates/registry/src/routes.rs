//! The routes of Confluent's REST API: their parameters, permissions and freshness.

use std::sync::Arc;
use std::time::Instant;

use hyper::Method;
use ottla_client::admin::DescribeCluster;
use ottla_web::{ApiError, Permission, Request, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::Semaphore;

use crate::access::Access;
use crate::error::{Code, Error, Result};
use crate::limits::{BODY_BYTES, COMPARE_TIMEOUT, WORKERS};
use crate::listings;
use crate::model::{Content, Entry, Scope, State, Version};
use crate::responses::{SchemaResponse, is_strict};
use crate::rules::select::{self, Selector, unqualified};
use crate::rules::settings::{self, resolve_alias};
use crate::rules::{Decision, Parser, SchemaRequest, compatibility, delete, owner, register};
use crate::store::{Store, TOPIC};

pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

type Reply = Result<Response, ApiError>;

impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        ApiError::new(error.code as u32, error.message)
    }
}

pub struct Registry {
    pub store: Store,
    parser: Arc<Parser>,
    /// Formatting has its own workers, so that deserializers never wait for compatibility checks.
    deciders: Arc<Semaphore>,
    formatters: Arc<Semaphore>,
}

#[derive(Deserialize)]
struct ModeRequest {
    mode: Option<String>,
}

/// Fails unless the request has this method.
fn only(request: &Request, method: Method) -> Result<(), ApiError> {
    match request.method == method {
        true => Ok(()),
        false => Err(request.method_not_allowed()),
    }
}

/// Rejects the parameters of Confluent's API that would change a result and are not implemented.
fn reject_unsupported(request: &Request) -> Result<(), ApiError> {
    let mut names = ["associationType", "findTags", "lifecycle", "resourceType"].into_iter();
    match names.find(|it| request.query(it).is_some_and(|it| !it.is_empty())) {
        Some(name) => Err(ApiError::new(
            400,
            format!("The parameter {name} is not supported: leave it out"),
        )),
        None => Ok(()),
    }
}

async fn require_admin(request: &Request) -> Result<(), ApiError> {
    request
        .caller
        .require(Permission::AlterConfigs, TOPIC)
        .await
}

async fn schema_request(request: &Request) -> Result<SchemaRequest, ApiError> {
    let (normalize, force) = (request.flag("normalize")?, request.flag("force")?);
    Ok(SchemaRequest {
        normalize,
        force,
        ..request.json(BODY_BYTES).await?
    })
}

/// The registry's name is the default in Confluent's, and a cluster has only one registry.
async fn cluster_id(request: &Request) -> Reply {
    only(request, Method::GET)?;
    let call = DescribeCluster::default();
    let cluster = async { request.caller.admin()?.run(call).await }.await;
    let failed = |why| Code::Store.with(format!("Cannot get the cluster's id: {why}"));
    let id = cluster.map_err(failed)?.cluster_id;
    let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
    Ok(request.reply(&json!({"id": "", "scope": {"path": [], "clusters": clusters}})))
}

/// The schema's text as the whole body.
fn raw(response: SchemaResponse) -> Response {
    let text = response.content.text;
    let is_json = response.content.format != ottla_schemas::Format::Protobuf;
    let content_type = if is_json {
        CONTENT_TYPE
    } else {
        "text/plain; charset=utf-8"
    };
    ottla_web::complete(hyper::StatusCode::OK, content_type, text)
}

impl Registry {
    pub fn new(store: Store) -> Registry {
        Registry {
            store,
            parser: Arc::default(),
            deciders: Semaphore::new(WORKERS).into(),
            formatters: Semaphore::new(WORKERS).into(),
        }
    }

    pub async fn respond(&self, request: &Request) -> Reply {
        let path = request.path();
        // Serializers send these parameters to `/associations`, and expect it to be missing.
        if matches!(path[..], ["schemas" | "subjects", ..]) {
            reject_unsupported(request)?;
        }
        let constant = |value: Value| only(request, Method::GET).map(|()| request.reply(&value));
        match path[..] {
            [] => Ok(request.reply(&json!({}))),
            ["contexts"] => constant(json!(["."])),
            ["schemas", "types"] => constant(json!(["JSON", "PROTOBUF", "AVRO"])),
            ["v1", "metadata", "id"] => cluster_id(request).await,
            ["v1", "metadata", "version"] => {
                constant(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}))
            }
            ["schemas", ref rest @ ..] => self.schemas(request, rest).await,
            ["subjects"] => {
                only(request, Method::GET)?;
                let state = self.store.current().await?;
                listings::subjects(request, self.access(request, &state)).await
            }
            ["subjects", subject, ref rest @ ..] => {
                self.subject(request, unqualified(subject), rest).await
            }
            [
                "compatibility",
                "subjects",
                subject,
                "versions",
                ref rest @ ..,
            ] if rest.len() < 2 => {
                self.compatibility(request, unqualified(subject), rest.first().copied())
                    .await
            }
            [kind @ ("config" | "mode"), ref rest @ ..] if rest.len() < 2 => {
                let scope = rest
                    .first()
                    .map(|it| unqualified(it).to_owned())
                    .filter(|it| !it.is_empty());
                match kind {
                    "config" => self.config(request, scope).await,
                    _ => self.mode(request, scope).await,
                }
            }
            _ => Err(request.not_found()),
        }
    }

    fn access<'a>(&'a self, request: &'a Request, state: &'a State) -> Access<'a> {
        Access {
            caller: &request.caller,
            store: &self.store,
            state,
        }
    }

    async fn schemas(&self, request: &Request, path: &[&str]) -> Reply {
        only(request, Method::GET)?;
        match *path {
            [] => {
                let state = self.store.current().await?;
                listings::schemas(request, self.access(request, &state)).await
            }
            ["ids", id] => Ok(request.reply(&self.by_id(request, id).await?)),
            ["ids", id, "schema"] => Ok(raw(self.by_id(request, id).await?)),
            ["ids", id, kind @ ("subjects" | "versions")] => {
                let state = self.store.current().await?;
                listings::uses(
                    request,
                    self.access(request, &state),
                    id,
                    kind == "versions",
                )
                .await
            }
            ["guids", guid] => {
                let find = async |state: Arc<State>| {
                    let access = self.access(request, &state);
                    let (entries, _) = access.entries(guid, select::guid(&state, guid)).await?;
                    Ok((entries, state))
                };
                let (entries, state) = self.immutable(find).await?;
                Ok(request.reply(&self.describe(request, &state, &entries[0]).await?))
            }
            ["guids", guid, "ids"] => {
                let state = self.store.current().await?;
                let access = self.access(request, &state);
                let (entries, _) = access.entries(guid, select::guid(&state, guid)).await?;
                let ids = entries
                    .iter()
                    .map(|it| json!({"context": ".", "id": it.id}));
                Ok(request.reply(&ids.collect::<Vec<_>>()))
            }
            _ => Err(request.not_found()),
        }
    }

    async fn by_id(&self, request: &Request, id: &str) -> Result<SchemaResponse, ApiError> {
        let find = async |state: Arc<State>| {
            let access = self.access(request, &state);
            let (entries, view) = access.entries(id, select::id(&state, id)).await?;
            Ok((entries[0].clone(), view, state))
        };
        let (entry, view, state) = self.immutable(find).await?;
        let mut response = self.describe(request, &state, &entry).await?;
        if let Some(subject) = request.query("subject").map(unqualified)
            && !is_strict(request)
        {
            let uses = state.uses_of(entry.id);
            let version = uses
                .filter(|it| &*it.subject == subject && view.has(it))
                .last();
            response.subject = version.map(|it| it.subject.to_string());
            response.version = version.map(|it| it.number);
        }
        // The highest id may be that of a hidden schema.
        if request.flag("fetchMaxId")? && request.caller.may(Permission::Describe, TOPIC).await? {
            response.max_id = Some(state.highest_id());
        }
        Ok(response)
    }

    async fn subject(&self, request: &Request, name: &str, path: &[&str]) -> Reply {
        let deleted = request.flag("deleted")?;
        let whole = async || {
            let state = self.store.current().await?;
            let subject = self.access(request, &state).subject(name).await?.whole()?;
            Ok::<_, ApiError>((subject, state))
        };
        match (&request.method, path) {
            (&Method::POST, []) => self.lookup(request, name, deleted).await,
            (&Method::POST, ["versions"]) => self.register(request, name).await,
            (&Method::DELETE, [] | ["versions", _]) => {
                self.delete(request, name.into(), path.get(1).copied())
                    .await
            }
            (&Method::GET, ["versions"]) => {
                let (subject, state) = whole().await?;
                listings::versions(request, &state, &subject)
            }
            (&Method::GET, ["versions", version]) => {
                Ok(request.reply(&self.version(request, name, version).await?))
            }
            (&Method::GET, ["versions", version, "schema"]) => {
                Ok(raw(self.version(request, name, version).await?))
            }
            (&Method::GET, ["versions", version, "referencedby"]) => {
                let selector = Selector::parse(version)?;
                let (subject, state) = whole().await?;
                let version = select::version(&state, &subject, selector, true)?;
                listings::referrers(request, self.access(request, &state), version).await
            }
            (&Method::GET, ["metadata"]) => {
                let properties: Vec<_> = request
                    .queries("key")
                    .into_iter()
                    .zip(request.queries("value"))
                    .collect();
                let (subject, state) = whole().await?;
                let version = select::with_properties(&state, &subject, &properties, deleted)?;
                Ok(request.reply(&self.describe_version(request, &state, version).await?))
            }
            (
                _,
                []
                | ["metadata" | "versions"]
                | ["versions", _]
                | ["versions", _, "schema" | "referencedby"],
            ) => Err(request.method_not_allowed()),
            _ => Err(request.not_found()),
        }
    }

    async fn version(
        &self,
        request: &Request,
        name: &str,
        version: &str,
    ) -> Result<SchemaResponse, ApiError> {
        let selector = Selector::parse(version)?;
        let deleted = request.flag("deleted")?;
        let find = async |state: Arc<State>| {
            let subject = self.access(request, &state).subject(name).await?;
            let found = select::version(&state, &subject.name, selector, deleted).cloned();
            Ok((subject.reveal(found)?, state))
        };
        let (version, state) = match selector {
            Selector::Latest => find(self.store.current().await?).await?,
            Selector::Number(_) => self.immutable(find).await?,
        };
        Ok(self.describe_version(request, &state, &version).await?)
    }

    async fn lookup(&self, request: &Request, name: &str, deleted: bool) -> Reply {
        let body = Arc::new(schema_request(request).await?);
        let find = async |state: Arc<State>| {
            let access = self.access(request, &state);
            let subject = access.subject(name).await?;
            access.references(&body).await?;
            let (body, name) = (body.clone(), subject.name.clone());
            let job = move |state: &State, parser: &Parser| {
                register::lookup(state, parser, &name, &body, deleted)
            };
            let found = self.compute(&self.deciders, state.clone(), job).await;
            Ok((subject.reveal(found)?, state))
        };
        let (version, state) = self.immutable(find).await?;
        Ok(request.reply(&self.describe_version(request, &state, &version).await?))
    }

    /// The version that has the request's schema, which is added if the caller may do that.
    async fn add_version(&self, request: &Request, name: &str) -> Result<Version, ApiError> {
        let body = schema_request(request).await?;
        let state = self.store.current().await?;
        let access = self.access(request, &state);
        let subject = access.subject(name).await?;
        access.references(&body).await?;
        let (caller, name) = (&request.caller, subject.name.clone());
        let is_import = body.explicit_id().is_some();
        let rule =
            move |state: &State, parser: &Parser| register::register(state, parser, &name, &body);
        match owner::topic_by_suffix(&subject.name) {
            _ if is_import => require_admin(request).await?,
            Some(topic) if caller.may(Permission::Write, topic).await? => {}
            _ if caller.may(Permission::AlterConfigs, TOPIC).await? => {}
            Some(topic) => caller.require(Permission::Write, topic).await?,
            // Serializers register their record types and imports at every start. If the subject
            // has the schema, that is only a lookup.
            None => match self
                .compute(&self.deciders, state.clone(), rule.clone())
                .await
            {
                Ok(it) if it.records.is_empty() => return subject.reveal(Ok(it.response)),
                _ => require_admin(request).await?,
            },
        }
        Ok(self.decide(rule).await?)
    }

    async fn register(&self, request: &Request, name: &str) -> Reply {
        let version = self.add_version(request, name).await?;
        // A client that applies metadata and rules needs the inherited ones.
        let Content {
            metadata, rules, ..
        } = &*version.entry.content;
        if is_strict(request) && metadata.is_none() && rules.is_none() {
            return Ok(request.reply(&json!({"id": version.entry.id})));
        }
        let mut response = self
            .describe_version(request, &self.store.cached(), &version)
            .await?;
        response.subject = None;
        Ok(request.reply(&response))
    }

    async fn delete(&self, request: &Request, name: String, version: Option<&str>) -> Reply {
        let (selector, permanent) = (
            version.map(Selector::parse).transpose()?,
            request.flag("permanent")?,
        );
        let subject = move |state: &State| resolve_alias(state, &name);
        match selector {
            Some(it) => {
                self.administer(request, move |state| {
                    delete::version(state, &subject(state), it, permanent)
                })
                .await
            }
            None => {
                self.administer(request, move |state| {
                    delete::subject(state, &subject(state), permanent)
                })
                .await
            }
        }
    }

    async fn compatibility(&self, request: &Request, name: &str, version: Option<&str>) -> Reply {
        only(request, Method::POST)?;
        let (selector, verbose) = (
            version.map(Selector::parse).transpose()?,
            request.flag("verbose")?,
        );
        let (body, state) = (schema_request(request).await?, self.store.current().await?);
        let access = self.access(request, &state);
        let subject = access.subject(name).await?.whole()?;
        access.references(&body).await?;
        let job = move |state: &State, parser: &Parser| {
            compatibility::test(state, parser, &subject, selector, &body)
        };
        let messages = match self.compute(&self.deciders, state, job).await {
            Err(error) if verbose && error.code == Code::InvalidSchema => vec![error.message],
            messages => messages?,
        };
        Ok(request.reply(&match verbose {
            true => json!({"is_compatible": messages.is_empty(), "messages": messages}),
            false => json!({"is_compatible": messages.is_empty()}),
        }))
    }

    async fn config(&self, request: &Request, scope: Scope) -> Reply {
        match request.method {
            Method::GET => {
                let state = self.store.current().await?;
                self.access(request, &state).scope(&scope).await?;
                Ok(request.reply(&settings::config(
                    &state,
                    &scope,
                    request.flag("defaultToGlobal")?,
                )?))
            }
            Method::PUT => {
                let changes: Map<String, Value> = request.json(BODY_BYTES).await?;
                self.administer(request, move |state| {
                    settings::set_config(state, &scope, &changes)
                })
                .await
            }
            Method::DELETE => {
                self.administer(request, move |state| settings::delete_config(state, &scope))
                    .await
            }
            _ => Err(request.method_not_allowed()),
        }
    }

    async fn mode(&self, request: &Request, scope: Scope) -> Reply {
        let mode = match request.method {
            Method::GET => {
                let state = self.store.current().await?;
                self.access(request, &state).scope(&scope).await?;
                settings::mode(&state, &scope, request.flag("defaultToGlobal")?)?
            }
            Method::PUT => {
                require_admin(request).await?;
                let (body, force) = (
                    request.json::<ModeRequest>(BODY_BYTES).await?,
                    request.flag("force")?,
                );
                let name = body.mode.unwrap_or_default();
                self.decide(move |state, _| settings::set_mode(state, &scope, &name, force))
                    .await?
            }
            Method::DELETE => {
                require_admin(request).await?;
                let recursive = request.flag("recursive")?;
                self.decide(move |state, _| settings::delete_mode(state, &scope, recursive))
                    .await?
            }
            _ => return Err(request.method_not_allowed()),
        };
        Ok(request.reply(&json!({"mode": mode})))
    }

    /// Finds something that only a delete can change. While the topic is unavailable, the node
    /// serves it from memory, but never claims that it does not exist.
    async fn immutable<T>(
        &self,
        find: impl AsyncFn(Arc<State>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        if let Some(state) = self.store.current_if_available().await {
            return find(state).await;
        }
        match find(self.store.cached()).await {
            Ok(found) => Ok(found),
            Err(_) => find(self.store.current().await?).await,
        }
    }

    /// Runs work that may parse schemas on another thread.
    async fn compute<T: Send + 'static>(
        &self,
        workers: &Arc<Semaphore>,
        state: Arc<State>,
        job: impl FnOnce(&State, &Parser) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (permit, parser) = (workers.clone().acquire_owned().await, self.parser.clone());
        let work = move || {
            // The job outlives a caller that disconnects, and still occupies a worker.
            let _permit = permit;
            parser.until(Instant::now() + COMPARE_TIMEOUT, |it| job(&state, it))
        };
        let result = tokio::task::spawn_blocking(work).await;
        result
            .map_err(|why| Code::Store.with(format!("Internal error, please report it: {why}")))?
    }

    async fn decide<T: Send + 'static>(
        &self,
        rule: impl Fn(&State, &Parser) -> Result<Decision<T>> + Send + Sync + 'static,
    ) -> Result<T> {
        let rule = Arc::new(rule);
        let decide = async |state| {
            let rule = rule.clone();
            self.compute(&self.deciders, state, move |state, parser| {
                rule(state, parser)
            })
            .await
        };
        self.store.change(decide).await
    }

    /// Makes a change that needs AlterConfigs on the registry's topic.
    async fn administer<T: Serialize + Send + 'static>(
        &self,
        request: &Request,
        rule: impl Fn(&State) -> Result<Decision<T>> + Send + Sync + 'static,
    ) -> Reply {
        require_admin(request).await?;
        Ok(request.reply(&self.decide(move |state, _| rule(state)).await?))
    }

    /// A schema in the form that the `format` parameter names.
    async fn describe(
        &self,
        request: &Request,
        state: &Arc<State>,
        entry: &Entry,
    ) -> Result<SchemaResponse> {
        let mut response = SchemaResponse::of(request, entry);
        if let Some(output) = request.query("format").filter(|it| !it.is_empty()) {
            let (content, output) = (entry.content.clone(), output.to_owned());
            let job =
                move |state: &State, parser: &Parser| parser.formatted(state, &content, &output);
            if let Some(text) = self.compute(&self.formatters, state.clone(), job).await? {
                response.content.text = text;
            }
        }
        Ok(response)
    }

    async fn describe_version(
        &self,
        request: &Request,
        state: &Arc<State>,
        version: &Version,
    ) -> Result<SchemaResponse> {
        Ok(self
            .describe(request, state, &version.entry)
            .await?
            .at(request, version))
    }
}
