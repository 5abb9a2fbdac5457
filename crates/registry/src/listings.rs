//! The routes that return lists, with their filters and pagination. Each leaves out what the caller
//! may not read before it counts a page.

use std::collections::{BTreeMap, BTreeSet};

use ottla_web::{ApiError, Request, Response};
use serde::Serialize;
use serde_json::json;

use crate::access::Access;
use crate::model::{State, Version};
use crate::responses::SchemaResponse;
use crate::rules::select::{self, unqualified};

type Reply = Result<Response, ApiError>;

/// Applies `offset` and `limit`. A limit that is not positive means all.
fn page<T, R: Serialize>(
    request: &Request,
    all: impl IntoIterator<Item = T>,
    show: impl Fn(T) -> R,
) -> Reply {
    let offset = request.number::<usize>("offset")?.unwrap_or(0);
    let limit = request.number::<isize>("limit")?.filter(|it| 0 < *it);
    let page = all
        .into_iter()
        .skip(offset)
        .take(limit.map_or(usize::MAX, isize::unsigned_abs));
    Ok(request.reply(&page.map(show).collect::<Vec<_>>()))
}

fn prefix(request: &Request) -> &str {
    let prefix = request.query("subjectPrefix").unwrap_or_default();
    prefix.strip_prefix(":*:").unwrap_or(unqualified(prefix))
}

/// The versions that `subjectPrefix` selects, grouped by subject.
fn by_subject<'a>(request: &'a Request, state: &'a State) -> Vec<Vec<&'a Version>> {
    let all: Vec<_> = state.with_prefix(prefix(request)).collect();
    all.chunk_by(|a, b| a.subject == b.subject)
        .map(<[_]>::to_vec)
        .collect()
}

/// Which of the live and the soft-deleted entries a request lists.
fn filter(request: &Request) -> Result<impl Fn(bool) -> bool, ApiError> {
    let (also, only) = (request.flag("deleted")?, request.flag("deletedOnly")?);
    Ok(move |is_deleted: bool| {
        if only {
            is_deleted
        } else {
            also || !is_deleted
        }
    })
}

pub async fn subjects(request: &Request, access: Access<'_>) -> Reply {
    let (mut subjects, is_listed) = (by_subject(request, access.state), filter(request)?);
    let view = access
        .view(subjects.iter().map(|it| &*it[0].subject))
        .await?;
    subjects.retain(|versions| view.has_subject(&versions[0].subject));
    subjects.retain(|versions| is_listed(versions.iter().all(|it| it.deleted)));
    page(request, subjects, |versions| {
        versions[0].subject.to_string()
    })
}

pub async fn schemas(request: &Request, access: Access<'_>) -> Reply {
    let state = access.state;
    let (is_listed, latest_only) = (filter(request)?, request.flag("latestOnly")?);
    let (mut subjects, mut aliases) = (by_subject(request, state), BTreeMap::<_, Vec<_>>::new());
    let has_aliases = request.flag("aliases")?;
    let is_wanted = |(alias, _): &(&str, &str)| has_aliases && alias.starts_with(prefix(request));
    let pairs: Vec<_> = state.aliases().filter(is_wanted).collect();
    let names = subjects.iter().map(|it| &*it[0].subject);
    let names = names.chain(pairs.iter().flat_map(|(alias, subject)| [*alias, *subject]));
    let view = access.view(names).await?;
    subjects.retain(|versions| view.has_subject(&versions[0].subject));
    if has_aliases {
        for (alias, subject) in pairs {
            if view.has_subject(alias) && view.has_subject(subject) {
                aliases.entry(subject).or_default().push(alias.to_owned());
            }
        }
        let others = aliases.keys().filter(|it| !it.starts_with(prefix(request)));
        subjects.extend(others.map(|it| state.versions(it).collect()));
        subjects.sort_by_key(|versions| versions.first().map(|it| it.subject.clone()));
    }
    let rule_type = request.query("ruleType").filter(|it| !it.is_empty());
    let has_rule = |version: &&Version| {
        let rules = version.entry.content.rules.as_ref();
        rule_type.is_none_or(|name| rules.is_some_and(|it| it.has_type(name)))
    };
    let versions = subjects.into_iter().flat_map(|mut versions| {
        versions.retain(|it| is_listed(it.deleted));
        let older = versions.len().saturating_sub(1);
        versions.split_off(if latest_only { older } else { 0 })
    });
    page(request, versions.filter(has_rule), |it| {
        let mut response = SchemaResponse::of(request, &it.entry).at(request, it);
        response.aliases = aliases.get(&*it.subject).cloned().unwrap_or_default();
        response
    })
}

pub fn versions(request: &Request, state: &State, subject: &str) -> Reply {
    let (is_listed, negative) = (filter(request)?, request.flag("deletedAsNegative")?);
    let mut versions = select::versions(state, subject, negative || is_listed(true))?;
    versions.retain(|it| negative || is_listed(it.deleted));
    page(request, versions, |it| {
        if negative && it.deleted {
            -it.number
        } else {
            it.number
        }
    })
}

/// The subjects that have an id, optionally with their versions.
pub async fn uses(request: &Request, access: Access<'_>, id: &str, with_versions: bool) -> Reply {
    let is_listed = filter(request)?;
    let (entries, view) = access.entries(id, select::id(access.state, id)).await?;
    let uses = access.state.uses_of(entries[0].id);
    let uses = uses.filter(|it| view.has(it) && is_listed(it.deleted));
    match with_versions {
        true => page(
            request,
            uses,
            |it| json!({"subject": &*it.subject, "version": it.number}),
        ),
        false => page(
            request,
            uses.map(|it| &*it.subject).collect::<BTreeSet<_>>(),
            |it| it,
        ),
    }
}

/// The ids of the schemas that reference a version.
pub async fn referrers(request: &Request, access: Access<'_>, version: &Version) -> Reply {
    let is_listed = filter(request)?;
    let referrers: Vec<_> = (access.state.referrers(&version.subject))
        .filter(|(it, number)| *number == version.number && is_listed(it.deleted))
        .map(|(referrer, _)| referrer)
        .collect();
    let view = access.view(referrers.iter().map(|it| &*it.subject)).await?;
    let readable = referrers.into_iter().filter(|it| view.has(it));
    let ids: BTreeSet<_> = readable.map(|it| it.entry.id).collect();
    page(request, ids, |it| it)
}
