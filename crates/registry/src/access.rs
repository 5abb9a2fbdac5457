//! Decides what a caller may read, from the permissions that the brokers report for each request.
//!
//! | To read | The caller needs |
//! |---|---|
//! | a topic's subject | Describe on that topic |
//! | a shared subject, and the global config and mode | Describe on any topic |
//! | a version that a readable one references | nothing more |
//! | everything | AlterConfigs on the registry's topic |
//!
//! Invariant: a response does not tell a hidden subject, version or id from a missing one.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_web::{ApiError, Caller, Permission};

use crate::error::{Code, Error, quoted};
use crate::model::{Entry, Scope, State, Version};
use crate::rules::select::unqualified;
use crate::rules::settings::resolve_alias;
use crate::rules::view::with_referrers;
use crate::rules::{SchemaRequest, View, owner};
use crate::store::{Store, TOPIC};

type Result<T> = std::result::Result<T, ApiError>;

const FORBIDDEN: u32 = 40301;

/// One caller's access to one state.
pub struct Access<'a> {
    pub caller: &'a Caller,
    pub store: &'a Store,
    pub state: &'a State,
}

/// The subject in a request's path, of which the caller may read at least one version.
pub struct Subject {
    /// The name after resolving an alias.
    pub name: String,
    view: View,
    denial: ApiError,
}

impl Subject {
    /// The name, if the caller may read the whole subject.
    pub fn whole(self) -> Result<String> {
        match self.view.has_subject(&self.name) {
            true => Ok(self.name),
            false => Err(self.denial),
        }
    }

    /// Replaces the result of a search in the subject if the caller may not read it.
    pub fn reveal(self, found: std::result::Result<Version, Error>) -> Result<Version> {
        match found {
            Ok(version) if self.view.has(&version) => Ok(version),
            Err(error) if self.view.has_subject(&self.name) => Err(error.into()),
            _ => Err(self.denial),
        }
    }
}

impl Access<'_> {
    /// What the caller may read of these subjects.
    pub async fn view<'s>(&'s self, subjects: impl IntoIterator<Item = &'s str>) -> Result<View> {
        if !self.caller.has_login() {
            return Ok(View::All);
        }
        let subjects: BTreeSet<&str> = subjects.into_iter().collect();
        // Most requests are a serializer's for its own topic, and need no list of all topics.
        if let (1, Some(subject)) = (subjects.len(), subjects.first())
            && let Some(topic) = owner::topic(self.state, subject)
            && self.caller.may(Permission::Describe, topic).await?
        {
            return Ok(View::of(self.state, subjects));
        }
        let subjects = with_referrers(self.state, subjects).into_iter();
        let owners: Vec<_> = subjects
            .map(|it| (it, owner::topic(self.state, it)))
            .collect();
        let wanted = owners.iter().filter_map(|(_, topic)| *topic);
        let Some(topics) = self.topics(wanted.collect()).await? else {
            return Ok(View::All);
        };
        let readable = owners.into_iter().filter(|(_, topic)| match topic {
            Some(topic) => topics.contains(*topic),
            None => !topics.is_empty(),
        });
        Ok(View::of(self.state, readable.map(|(subject, _)| subject)))
    }

    /// The topics that the caller may describe, among those that exist and `wanted`. `None` if the
    /// caller administers the registry.
    async fn topics<'s>(
        &'s self,
        mut wanted: BTreeSet<&'s str>,
    ) -> Result<Option<BTreeSet<String>>> {
        let permissions = self.caller.permissions().await?;
        if permissions.allow(Permission::AlterConfigs, TOPIC) {
            return Ok(None);
        }
        // The registry's topic does not exist before the first change.
        let is_new = self.state.with_prefix("").next().is_none();
        if is_new && self.caller.may(Permission::AlterConfigs, TOPIC).await? {
            return Ok(None);
        }
        let mut topics: BTreeSet<String> = permissions.into_topics().collect();
        if topics.is_empty() {
            // The caller's only topic may be yet to be created.
            let subjects = self.state.with_prefix("").map(|it| &*it.subject);
            let subjects: BTreeSet<&str> = subjects.collect();
            wanted.extend(
                subjects
                    .into_iter()
                    .filter_map(|it| owner::topic(self.state, it)),
            );
        }
        wanted.retain(|it| !topics.contains(*it));
        // The other topics that exist are denied. Naming them would only flood the audit log.
        if !wanted.is_empty() {
            for existing in self.store.topic_names().await? {
                wanted.remove(&*existing);
            }
        }
        topics.extend(self.caller.permissions_on(wanted).await?.into_topics());
        Ok(Some(topics))
    }

    /// An alias lends no permission: the caller needs that for both names.
    pub async fn subject(&self, name: &str) -> Result<Subject> {
        let target = resolve_alias(self.state, name);
        let view = self.view([name, &*target]).await?;
        let is_readable =
            |name: &str| view.has_subject(name) || self.state.versions(name).any(|it| view.has(it));
        let denial = denial(name);
        match is_readable(name) && is_readable(&target) {
            true => Ok(Subject {
                name: target,
                view,
                denial,
            }),
            false => Err(denial),
        }
    }

    /// Fails unless the caller may read the config and the mode of a scope.
    pub async fn scope(&self, scope: &Scope) -> Result<()> {
        // The empty name has no topic, like that of a shared subject.
        let name = scope.as_deref().unwrap_or_default();
        let target = resolve_alias(self.state, name);
        let view = self.view([name, &*target]).await?;
        match view.has_subject(name) && view.has_subject(&target) {
            true => Ok(()),
            false => Err(denial(name)),
        }
    }

    /// Fails unless the caller may read the versions that a schema references. Otherwise a
    /// reference would make any version readable.
    pub async fn references(&self, schema: &SchemaRequest) -> Result<()> {
        let references = schema.references.iter().flatten();
        let mut references = references.map(|it| (unqualified(&it.subject), it.version));
        if references.clone().next().is_none() {
            return Ok(());
        }
        let view = self
            .view(references.clone().map(|(subject, _)| subject))
            .await?;
        let hidden = references.find(|(subject, number)| !view.has_number(subject, *number));
        hidden.map_or(Ok(()), |(subject, _)| Err(denial(subject)))
    }

    /// The entries that have a readable version, of which there is at least one. `name` is the id
    /// or the GUID in the request.
    pub async fn entries(
        &self,
        name: &str,
        mut entries: Vec<Arc<Entry>>,
    ) -> Result<(Vec<Arc<Entry>>, View)> {
        let uses = entries.iter().flat_map(|it| self.state.uses_of(it.id));
        let subjects: Vec<&str> = uses.map(|it| &*it.subject).collect();
        if !subjects.is_empty() {
            let view = self.view(subjects).await?;
            entries.retain(|entry| self.state.uses_of(entry.id).any(|it| view.has(it)));
            if !entries.is_empty() {
                return Ok((entries, view));
            }
        }
        let name = name
            .parse()
            .map_or_else(|_| quoted(name), |id: i32| id.to_string());
        let place = match self.caller.has_login() {
            true => " in the subjects that the caller may read",
            false => "",
        };
        Err(Code::SchemaNotFound
            .with(format!("Schema {name} not found{place}"))
            .into())
    }
}

/// The message depends only on the name, so that it reveals neither a schema nor an alias.
fn denial(subject: &str) -> ApiError {
    let what = match subject {
        "" => "the global settings".to_owned(),
        _ => format!("subject {}", quoted(subject)),
    };
    let topic = match owner::topic(&State::default(), subject) {
        Some(topic) => format!("topic {}", quoted(topic)),
        None => "at least one topic".to_owned(),
    };
    let why =
        format!("access to {what} needs an ACL that allows Describe, Read or Write on {topic}");
    ApiError::new(FORBIDDEN, why)
}
