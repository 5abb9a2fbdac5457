//! The registry's state, which is the result of replaying records. Replay never parses a schema.
//!
//! Invariants: an id has one content, and exists while any version has it, even a soft-deleted
//! one. The highest id never decreases. A clone shares all texts, so it is a cheap snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::config::{Config, Mode};
use super::content::{Content, Guid};
use super::record::{Key, Record, Scope};

/// A schema with its id.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    pub id: i32,
    pub guid: Guid,
    pub digest: Guid,
    pub content: Arc<Content>,
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub subject: Arc<str>,
    pub number: i32,
    pub entry: Arc<Entry>,
    pub deleted: bool,
}

impl Entry {
    pub fn new(id: i32, guid: Option<Guid>, content: Arc<Content>) -> Entry {
        let digest = content.digest();
        Entry {
            id,
            guid: guid.unwrap_or(digest),
            digest,
            content,
        }
    }
}

impl Version {
    pub fn key(&self) -> Key {
        Key::Schema(self.subject.to_string(), self.number)
    }

    pub fn record(&self) -> Record {
        Record::Schema {
            subject: self.subject.to_string(),
            version: self.number,
            id: self.entry.id,
            guid: Some(self.entry.guid).filter(|it| *it != self.entry.digest),
            content: self.entry.content.clone(),
            deleted: self.deleted,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    versions: BTreeMap<(Arc<str>, i32), Version>,
    entries: BTreeMap<i32, Arc<Entry>>,
    /// The subjects and versions of each id.
    uses: BTreeSet<(i32, Arc<str>, i32)>,
    /// The ids by their GUID and by their digest.
    hashes: BTreeSet<(Guid, i32)>,
    retired: BTreeMap<i32, Guid>,
    highest_id: i32,
    configs: BTreeMap<Scope, Arc<Config>>,
    modes: BTreeMap<Scope, Mode>,
    /// The keys that another registry has encoded differently, and whose last record has a value.
    spellings: BTreeSet<(Key, Vec<u8>)>,
}

impl State {
    /// Fails, with the reason, if the record would give an id a second schema.
    pub fn apply(&mut self, record: Record) -> Result<(), String> {
        match record {
            Record::Schema {
                subject,
                version,
                id,
                guid,
                content,
                deleted,
            } => {
                self.remove(&subject, version);
                let entry = match self.entries.get(&id) {
                    Some(entry) if entry.content == content => entry.clone(),
                    Some(_) => return Err(format!("id {id} already names another schema")),
                    None => Arc::new(Entry::new(id, guid, content)),
                };
                self.insert(Version {
                    subject: subject.into(),
                    number: version,
                    entry,
                    deleted,
                });
            }
            Record::Config(scope, config) => drop(self.configs.insert(scope, config.into())),
            Record::Mode(scope, mode) => _ = self.modes.insert(scope, mode),
            Record::DeleteSubject(subject, last) => {
                let subject: Arc<str> = subject.into();
                let range = (subject.clone(), i32::MIN)..=(subject, last);
                self.versions
                    .range_mut(range)
                    .for_each(|(_, it)| it.deleted = true);
            }
            Record::ClearSubject(scope) => {
                let deleted = self.in_scope(&scope).filter(|it| it.deleted);
                for version in deleted.cloned().collect::<Vec<_>>() {
                    self.remove(&version.subject, version.number);
                }
            }
            Record::HighestId(id) => self.reserve_ids(id),
            Record::RetiredId(id, digest) => _ = self.retired.insert(id, digest),
            Record::Tombstone(Key::Schema(subject, version)) => self.remove(&subject, version),
            Record::Tombstone(Key::Config(scope)) => drop(self.configs.remove(&scope)),
            Record::Tombstone(Key::Mode(scope)) => _ = self.modes.remove(&scope),
            Record::Tombstone(_) => {}
        }
        Ok(())
    }

    /// Keeps new schemas from getting an id up to this one.
    pub fn reserve_ids(&mut self, highest: i32) {
        self.highest_id = self.highest_id.max(highest);
    }

    fn insert(&mut self, version: Version) {
        let (entry, id) = (&version.entry, version.entry.id);
        self.reserve_ids(id);
        self.entries.insert(id, entry.clone());
        self.hashes.extend([(entry.guid, id), (entry.digest, id)]);
        self.uses
            .insert((id, version.subject.clone(), version.number));
        self.versions
            .insert((version.subject.clone(), version.number), version);
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(Version { subject, entry, .. }) = self.versions.remove(&(subject.into(), number))
        else {
            return;
        };
        self.uses.remove(&(entry.id, subject, number));
        if self.uses_of(entry.id).next().is_none() {
            self.entries.remove(&entry.id);
            self.hashes.remove(&(entry.guid, entry.id));
            self.hashes.remove(&(entry.digest, entry.id));
        }
    }

    /// The record that restores the current value of a key.
    pub fn record(&self, key: &Key) -> Record {
        let record = match key.clone() {
            Key::Schema(subject, number) => self.version(&subject, number).map(Version::record),
            Key::Config(scope) => self
                .config(&scope)
                .map(|it| Record::Config(scope, it.clone().into())),
            Key::Mode(scope) => self.mode(&scope).map(|it| Record::Mode(scope, it)),
            Key::HighestId => Some(Record::HighestId(self.highest_id)),
            Key::RetiredId(id) => self.retired(id).map(|it| Record::RetiredId(id, it)),
            Key::DeleteSubject(_) | Key::ClearSubject(_) => None,
        };
        record.unwrap_or_else(|| Record::Tombstone(key.clone()))
    }

    pub fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.versions.get(&(subject.into(), number))
    }

    /// The versions of a subject in ascending order, including the soft-deleted ones.
    pub fn versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        let subject: Arc<str> = subject.into();
        self.versions
            .range((subject.clone(), 0)..=(subject, i32::MAX))
            .map(|it| it.1)
    }

    /// Like `versions`, without the soft-deleted ones.
    pub fn live<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        self.versions(subject).filter(|it| !it.deleted)
    }

    /// The versions of all subjects that start with `prefix`, by subject and version.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Version> {
        let start = Bound::Included((Arc::from(prefix), 0));
        let rest = self
            .versions
            .range((start, Bound::Unbounded))
            .map(|it| it.1);
        rest.take_while(move |it| it.subject.starts_with(prefix))
    }

    pub fn in_scope<'a>(&'a self, scope: &'a Scope) -> impl Iterator<Item = &'a Version> {
        let all = self.with_prefix(scope.as_deref().unwrap_or_default());
        all.take_while(|it| scope.as_deref().is_none_or(|name| name == &*it.subject))
    }

    pub fn entry(&self, id: i32) -> Option<&Arc<Entry>> {
        self.entries.get(&id)
    }

    /// The versions that have an id.
    pub fn uses_of(&self, id: i32) -> impl Iterator<Item = &Version> {
        let uses = self
            .uses
            .range((id, Arc::from(""), 0)..)
            .take_while(move |it| it.0 == id);
        uses.map(|(_, subject, number)| &self.versions[&(subject.clone(), *number)])
    }

    fn with_hash(&self, hash: Guid) -> impl Iterator<Item = &Arc<Entry>> {
        let ids = self.hashes.range((hash, i32::MIN)..=(hash, i32::MAX));
        ids.map(|(_, id)| &self.entries[id])
    }

    pub fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &Arc<Entry>> {
        self.with_hash(guid).filter(move |it| it.guid == guid)
    }

    /// The lowest id of exactly this schema. Only imports can give it several.
    pub fn with_content(&self, content: &Content) -> Option<&Arc<Entry>> {
        self.with_hash(content.digest())
            .find(|it| *it.content == *content)
    }

    /// The versions that reference any version of a subject, each with the number it references.
    pub fn referrers<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = (&'a Version, i32)> {
        self.versions.values().flat_map(move |referrer| {
            let references = referrer.entry.content.references.iter();
            references
                .filter(move |it| it.subject == subject)
                .map(move |it| (referrer, it.version))
        })
    }

    /// The digest of the schema that an id named when it was last permanently deleted.
    pub fn retired(&self, id: i32) -> Option<Guid> {
        self.retired.get(&id).copied()
    }

    pub fn highest_id(&self) -> i32 {
        self.highest_id
    }

    /// Notes the bytes of a record's key. Compaction compares those, so each needs a tombstone.
    pub fn note_spelling(&mut self, key: &Key, bytes: &[u8], has_value: bool) {
        if key.encode() == bytes {
            return;
        }
        let spelling = (key.clone(), bytes.to_vec());
        match has_value {
            true => self.spellings.insert(spelling),
            false => self.spellings.remove(&spelling),
        };
    }

    /// The encodings of a key in the log, other than [`Key::encode`], that need a tombstone.
    pub fn spellings<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a [u8]> {
        let rest = self.spellings.range((key.clone(), Vec::new())..);
        rest.take_while(move |it| it.0 == *key).map(|it| &it.1[..])
    }

    /// Each subject that is an alias, and the subject that it stands for.
    pub fn aliases(&self) -> impl Iterator<Item = (&str, &str)> {
        let configs = self.configs.iter();
        configs.filter_map(|(scope, it)| Some((scope.as_deref()?, it.alias.as_deref()?)))
    }

    /// The scopes that have a mode of their own.
    pub fn scopes_with_mode(&self) -> impl Iterator<Item = &Scope> {
        self.modes.keys()
    }

    /// The config that is set for exactly this scope.
    pub fn config(&self, scope: &Scope) -> Option<&Config> {
        self.configs.get(scope).map(|it| &**it)
    }

    /// The config that applies, which always has a level.
    pub fn effective_config(&self, scope: &Scope) -> Config {
        let [own, global] = [scope, &None].map(|it| self.config(it).cloned().unwrap_or_default());
        let mut config = own.or(global);
        config.compatibility_level.get_or_insert_default();
        config
    }

    /// The mode that is set for exactly this scope.
    pub fn mode(&self, scope: &Scope) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    pub fn effective_mode(&self, scope: &Scope) -> Mode {
        match self.mode(&None).unwrap_or_default() {
            Mode::ReadOnlyOverride => Mode::ReadOnlyOverride,
            global => self.mode(scope).unwrap_or(global),
        }
    }
}
