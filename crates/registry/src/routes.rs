//! The routes of Confluent's REST API: their parameters, permissions and freshness.

use std::sync::Arc;
use std::time::Instant;

use hyper::Method;
use ottla_client::admin::DescribeCluster;
use ottla_web::{ApiError, Permission, Request, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::Semaphore;

use crate::error::{Code, Error, Result};
use crate::limits::{BODY_BYTES, COMPARE_TIMEOUT, WORKERS};
use crate::listings;
use crate::model::{Content, Entry, Scope, State, Version};
use crate::responses::{SchemaResponse, is_strict};
use crate::rules::select::{self, Selector, unqualified};
use crate::rules::settings::{self, resolve_alias};
use crate::rules::{Decision, Parser, SchemaRequest, compatibility, delete, register};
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
                listings::subjects(request, &*self.store.current().await?)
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

    async fn schemas(&self, request: &Request, path: &[&str]) -> Reply {
        only(request, Method::GET)?;
        match *path {
            [] => listings::schemas(request, &*self.store.current().await?),
            ["ids", id] | ["ids", id, "schema"] => {
                let find = async |state: Arc<State>| Ok((select::id(&state, id)?.clone(), state));
                let (entry, state) = self.immutable(find).await?;
                let mut response = self.describe(request, &state, &entry).await?;
                let subject = request
                    .query("subject")
                    .filter(|_| !is_strict(request))
                    .map(unqualified);
                let uses = state
                    .uses_of(entry.id)
                    .filter(|it| Some(&*it.subject) == subject);
                if let Some(version) = subject.and_then(|_| uses.last()) {
                    (response.subject, response.version) =
                        (Some(version.subject.to_string()), Some(version.number));
                }
                response.max_id = request.flag("fetchMaxId")?.then(|| state.highest_id());
                Ok(if path.len() == 2 {
                    request.reply(&response)
                } else {
                    raw(response)
                })
            }
            ["ids", id, kind @ ("subjects" | "versions")] => listings::uses(
                request,
                &*self.store.current().await?,
                id,
                kind == "versions",
            ),
            ["guids", guid] => {
                let find =
                    async |state: Arc<State>| Ok((select::guid(&state, guid)?[0].clone(), state));
                let (entry, state) = self.immutable(find).await?;
                Ok(request.reply(&self.describe(request, &state, &entry).await?))
            }
            ["guids", guid, "ids"] => {
                let state = self.store.current().await?;
                let ids = select::guid(&state, guid)?
                    .into_iter()
                    .map(|it| json!({"context": ".", "id": it.id}));
                Ok(request.reply(&ids.collect::<Vec<_>>()))
            }
            _ => Err(request.not_found()),
        }
    }

    async fn subject(&self, request: &Request, name: &str, path: &[&str]) -> Reply {
        let deleted = request.flag("deleted")?;
        match (&request.method, path) {
            (&Method::POST, []) => self.lookup(request, name, deleted).await,
            (&Method::POST, ["versions"]) => self.register(request, name).await,
            (&Method::DELETE, [] | ["versions", _]) => {
                self.delete(request, name.into(), path.get(1).copied())
                    .await
            }
            (&Method::GET, ["versions"]) => {
                let state = self.store.current().await?;
                listings::versions(request, &state, &resolve_alias(&state, name))
            }
            (&Method::GET, ["versions", version] | ["versions", version, "schema"]) => {
                let selector = Selector::parse(version)?;
                let find = async |state: Arc<State>| {
                    Ok((
                        select::version(&state, &resolve_alias(&state, name), selector, deleted)?
                            .clone(),
                        state,
                    ))
                };
                let (version, state) = match selector {
                    Selector::Latest => find(self.store.current().await?).await?,
                    Selector::Number(_) => self.immutable(find).await?,
                };
                let response = self.describe_version(request, &state, &version).await?;
                Ok(if path.len() == 2 {
                    request.reply(&response)
                } else {
                    raw(response)
                })
            }
            (&Method::GET, ["versions", version, "referencedby"]) => {
                let (selector, state) = (Selector::parse(version)?, self.store.current().await?);
                listings::referrers(
                    request,
                    &state,
                    select::version(&state, &resolve_alias(&state, name), selector, true)?,
                )
            }
            (&Method::GET, ["metadata"]) => {
                let properties: Vec<_> = request
                    .queries("key")
                    .into_iter()
                    .zip(request.queries("value"))
                    .collect();
                let state = self.store.current().await?;
                let version = select::with_properties(
                    &state,
                    &resolve_alias(&state, name),
                    &properties,
                    deleted,
                )?;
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

    async fn lookup(&self, request: &Request, name: &str, deleted: bool) -> Reply {
        let body = Arc::new(schema_request(request).await?);
        let find = async |state: Arc<State>| {
            let (body, subject) = (body.clone(), resolve_alias(&state, name));
            let job = move |state: &State, parser: &Parser| {
                register::lookup(state, parser, &subject, &body, deleted)
            };
            Ok((
                self.compute(&self.deciders, state.clone(), job).await?,
                state,
            ))
        };
        let (version, state) = self.immutable(find).await?;
        Ok(request.reply(&self.describe_version(request, &state, &version).await?))
    }

    async fn register(&self, request: &Request, name: &str) -> Reply {
        let body = schema_request(request).await?;
        let subject = resolve_alias(&*self.store.current().await?, name);
        let topic = subject
            .strip_suffix("-key")
            .or(subject.strip_suffix("-value"));
        match topic.filter(|_| body.explicit_id().is_none()) {
            Some(topic) if request.caller.may(Permission::Write, topic).await? => {}
            Some(topic) if !request.caller.may(Permission::AlterConfigs, TOPIC).await? => {
                request.caller.require(Permission::Write, topic).await?;
            }
            _ => require_admin(request).await?,
        }
        let version = self
            .decide(move |state, parser| register::register(state, parser, &subject, &body))
            .await?;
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
        let subject = resolve_alias(&state, name);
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
            Method::GET => settings::mode(
                &*self.store.current().await?,
                &scope,
                request.flag("defaultToGlobal")?,
            )?,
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
    async fn immutable<T>(&self, find: impl AsyncFn(Arc<State>) -> Result<T>) -> Result<T> {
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
