//! The body of a registration, a lookup or a compatibility check, and the schema that it means.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_schemas::Format;
use ottla_schemas::limits::{DEPENDENCIES, SCHEMA_BYTES};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};

use super::parser::{Form, Parsed, Parser, invalid, missing};
use super::select::unqualified;
use crate::error::{Code, Error, Result, quoted};
use crate::limits::{CONTRACT_BYTES, SUBJECT_BYTES};
use crate::model::{Config, Content, Entry, Metadata, Reference, RuleSet, State, Version};

const USAGE: &str = r#"send {"schema": "<the schema as a JSON string>"}"#;

/// Unknown fields are ignored.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaRequest {
    #[serde(default, deserialize_with = "read_schema")]
    pub schema: Option<String>,
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
    pub metadata: Option<Metadata>,
    pub rule_set: Option<RuleSet>,
    pub id: Option<i32>,
    pub version: Option<i32>,
    pub guid: Option<String>,
    /// These three ask the registry to edit the schema's text, which it cannot do.
    pub schema_tags_to_add: Option<Vec<IgnoredAny>>,
    pub schema_tags_to_remove: Option<Vec<IgnoredAny>>,
    pub propagate_schema_tags: Option<bool>,
    /// The query parameter of the same name.
    #[serde(skip)]
    pub normalize: bool,
    /// The query parameter that lets an import store a schema that does not parse, or whose
    /// references have been deleted.
    #[serde(skip)]
    pub force: bool,
}

fn read_schema<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    match Deserialize::deserialize(input)? {
        serde_json::Value::Null => Ok(None),
        serde_json::Value::String(text) => Ok(Some(text)),
        _ => Err(serde::de::Error::custom(format!(
            "the field schema is not a string: {USAGE}"
        ))),
    }
}

impl SchemaRequest {
    /// Adds advice to a parse error if the request seems to lack its `schemaType`.
    fn explain(&self, mut error: Error) -> Error {
        let text = self.schema.as_deref().unwrap_or_default().trim_start();
        let json_schema = [r#""$schema""#, r#""properties""#, r#""object""#];
        let is_foreign =
            !text.starts_with(['{', '[', '"']) || json_schema.iter().any(|it| text.contains(it));
        if self.schema_type.is_none() && !text.is_empty() && is_foreign {
            error.message += ". Without \"schemaType\", the schema is read as Avro: set it to \
                              PROTOBUF or JSON";
        }
        error
    }

    /// The id to import the schema with. Clients send -1 for none.
    pub fn explicit_id(&self) -> Option<i32> {
        self.id.filter(|it| 0 <= *it)
    }

    /// The schema as it was sent, with references to the latest version pinned to its number.
    pub(super) fn content(&self, state: &State) -> Result<Content> {
        let edits = [&self.schema_tags_to_add, &self.schema_tags_to_remove];
        if edits.into_iter().flatten().any(|it| !it.is_empty())
            || self.propagate_schema_tags == Some(true)
        {
            return Err(invalid(
                "schemaTagsToAdd, schemaTagsToRemove and propagateSchemaTags are not supported: \
                 put the tags into the schema's text",
            ));
        }
        let format = self.schema_type.as_deref().filter(|it| !it.is_empty());
        let format = format.map_or(Ok(Format::Avro), str::parse).map_err(|_| {
            let name = quoted(format.unwrap_or_default());
            invalid(format!(
                "unknown schemaType {name}: use AVRO, PROTOBUF or JSON"
            ))
        })?;
        let text = self.schema.clone().unwrap_or_default();
        check_size("The schema", text.len(), SCHEMA_BYTES)?;
        let mut references = self.references.clone().unwrap_or_default();
        for reference in &mut references {
            check_size("A reference's name", reference.name.len(), SUBJECT_BYTES)?;
            check_size(
                "A reference's subject",
                reference.subject.len(),
                SUBJECT_BYTES,
            )?;
            reference.subject = unqualified(&reference.subject).into();
            if reference.version == -1 {
                let latest = state.live(&reference.subject).next_back();
                reference.version = latest.ok_or_else(|| missing(reference))?.number;
            }
        }
        // An import keeps the list as the other registry has it.
        if self.explicit_id().is_none() {
            remove_duplicates(&mut references)?;
        }
        if DEPENDENCIES < references.len() {
            let why = format!("it references more than {DEPENDENCIES} schemas");
            return Err(invalid(why));
        }
        check_contract_size(
            "The metadata with the rules",
            &(&self.metadata, &self.rule_set),
        )?;
        let (metadata, rules) = (self.metadata.clone(), self.rule_set.clone());
        Ok(Content {
            format,
            references,
            metadata,
            rules,
            text,
        })
    }
}

/// Some serializers list a reference once for each use.
fn remove_duplicates(references: &mut Vec<Reference>) -> Result<()> {
    let (mut seen, mut names) = (BTreeSet::new(), BTreeSet::new());
    references.retain(|it| seen.insert((it.name.clone(), it.subject.clone(), it.version)));
    let twice = references.iter().find(|it| !names.insert(&it.name));
    twice.map_or(Ok(()), |it| {
        let name = quoted(&it.name);
        Err(invalid(format!("two references have the name {name}")))
    })
}

fn check_size(what: &str, size: usize, limit: usize) -> Result<()> {
    match size <= limit {
        true => Ok(()),
        false => Err(Code::TooLarge.with(format!(
            "{what} has {size} bytes, and the limit is {limit}: shorten it"
        ))),
    }
}

pub(super) fn check_contract_size(what: &str, value: &impl Serialize) -> Result<()> {
    let json = serde_json::to_vec(value).expect("the maps in a contract have string keys");
    check_size(what, json.len(), CONTRACT_BYTES)
}

/// The versions that match a request without `normalize` although their properties have another
/// order. Karapace sorts what it stores, so no producer sends the text that was imported from it.
#[derive(Clone, Copy)]
pub(super) enum Reordered {
    /// All, because a lookup would otherwise fail.
    Any,
    /// Only those stored in the normalized order. A registration may mean to change any other.
    Normalized,
}

/// A valid schema as a subject would store it.
pub(super) struct Candidate {
    /// The canonical text, with the metadata and rules after inheritance.
    pub content: Content,
    pub parsed: Arc<Parsed>,
    pub config: Config,
    /// The metadata and rules of the request itself.
    sent: (Option<Metadata>, Option<RuleSet>),
    normalize: bool,
}

impl Candidate {
    /// A request inherits what it leaves out from the latest version: its metadata, its rules, and
    /// even the schema if it only changes those.
    pub fn new(
        state: &State,
        parser: &Parser,
        subject: &str,
        request: &SchemaRequest,
    ) -> Result<Candidate> {
        let config = state.effective_config(&Some(subject.into()));
        let normalize = request.normalize || config.normalize == Some(true);
        let latest = state.live(subject).next_back().map(|it| &*it.entry.content);
        let mut content = request.content(state)?;
        let sent = (content.metadata.take(), content.rules.take());
        if content.text.trim().is_empty() {
            let latest = latest.filter(|_| sent != (None, None));
            content = latest
                .ok_or_else(|| invalid(format!("the field schema is empty: {USAGE}")))?
                .clone();
        }
        let parsed = parser
            .parse(state, &content)
            .map_err(|it| request.explain(it))?;
        content.text = parsed.text(normalize).into();
        check_size(
            "The schema in its canonical form",
            content.text.len(),
            SCHEMA_BYTES,
        )?;
        if normalize {
            content.references.sort_by(|a, b| a.name.cmp(&b.name));
        }
        let metadata = sent.0.clone().or_else(|| latest?.metadata.clone());
        let rules = sent.1.clone().or_else(|| latest?.rules.clone());
        content.metadata = Metadata::merge([
            &config.default_metadata,
            &metadata,
            &config.override_metadata,
        ]);
        content.rules =
            RuleSet::merge([&config.default_rule_set, &rules, &config.override_rule_set])
                .map(RuleSet::with_defaults);
        check_contract_size(
            "The metadata with the rules",
            &(&content.metadata, &content.rules),
        )?;
        Ok(Candidate {
            content,
            parsed,
            config,
            sent,
            normalize,
        })
    }

    /// Rejects a new version with defects. A subject whose latest version has a serious one, from
    /// another registry, may keep it.
    pub fn validate(
        &self,
        state: &State,
        parser: &Parser,
        subject: &str,
        request: &SchemaRequest,
    ) -> Result<()> {
        let is_inherited = || {
            let latest = state
                .live(subject)
                .next_back()
                .filter(|it| it.entry.content.format == self.content.format);
            let latest = latest.and_then(|it| parser.parse_stored(state, &it.entry).ok());
            latest.is_some_and(|it| it.schema.validate().is_err())
        };
        let valid = match self.config.validate_new_schemas {
            Some(true) => self.parsed.schema.validate_strictly(),
            Some(false) => Ok(()),
            None => {
                (self.parsed.schema.validate()).or_else(|it| is_inherited().then_some(()).ok_or(it))
            }
        };
        valid.map_err(|it| request.explain(invalid(it)))
    }

    /// The newest of `versions` that is this schema, with the request's own metadata and rules if
    /// `as_sent`, or else with the inherited ones. One with exactly that metadata precedes one that
    /// also has a version property.
    pub fn find<'a>(
        &self,
        state: &State,
        parser: &Parser,
        versions: &[&'a Version],
        as_sent: bool,
        reordered: Reordered,
    ) -> Option<&'a Version> {
        let (metadata, rules) = match as_sent {
            true => (&self.sent.0, &self.sent.1),
            false => (&self.content.metadata, &self.content.rules),
        };
        let is_inherited = !as_sent && self.sent.0.is_none();
        let mut metadata = metadata.clone();
        if let Some(metadata) = metadata
            .as_mut()
            .filter(|it| is_inherited && it.has_version())
        {
            metadata.set_version(0);
        }
        let rules = rules.clone().unwrap_or_default().with_defaults();
        let similar = versions.iter().rev().copied().filter(|version| {
            let stored = &version.entry.content;
            stored.format == self.content.format
                && Metadata::finds(&metadata, &stored.metadata)
                && stored.rules.clone().unwrap_or_default().with_defaults() == rules
        });
        let is_identical = |it: &&Version| {
            it.entry.content.text == self.content.text && self.has_references(&it.entry.content)
        };
        let identical = similar.clone().filter(is_identical);
        let identical =
            identical.min_by_key(|it| (it.deleted, it.entry.content.metadata != metadata));
        let equivalent = |normalize, form| {
            let is_equivalent = self.equivalence(state, parser, normalize, form);
            similar.clone().find(|it| is_equivalent(&it.entry))
        };
        let found = identical.or_else(|| match self.normalize {
            true => equivalent(true, Form::Normalized),
            false => equivalent(false, Form::Canonical),
        });
        found.or_else(|| match reordered {
            _ if self.normalize => None,
            Reordered::Any => equivalent(true, Form::Normalized),
            Reordered::Normalized => equivalent(true, Form::Canonical),
        })
    }

    /// An imported schema may list a reference twice.
    fn has_references(&self, stored: &Content) -> bool {
        let (own, stored) = (&self.content.references, &stored.references);
        own.iter().all(|it| stored.contains(it)) && stored.iter().all(|it| own.contains(it))
    }

    /// Tests whether a stored text is this schema in another layout, as after an import, or is the
    /// same Avro schema with references where this one has their definitions.
    fn equivalence(
        &self,
        state: &State,
        parser: &Parser,
        normalize: bool,
        form: Form,
    ) -> impl Fn(&Arc<Entry>) -> bool {
        let text = self.parsed.text(normalize);
        let own = (text, parser.fingerprint(text));
        let resolved = match form {
            Form::Normalized => Form::NormalizedResolved,
            _ => Form::Resolved,
        };
        move |stored| match self.has_references(&stored.content) {
            true => parser.has_text(state, stored, form, own),
            false => {
                stored.content.format == Format::Avro
                    && self.content.references.is_empty()
                    && parser.has_text(state, stored, resolved, own)
            }
        }
    }
}
