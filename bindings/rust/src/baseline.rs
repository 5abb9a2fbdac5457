//! Decides what survives a reset: what was set up between tests stays, and what a test did goes.
//!
//! On the wire, a long-lived service looks like a consumer that a test forgot to close. They differ
//! only in when they appeared, so the broker takes an [`Inventory`] at each end of the gap between
//! two tests and adopts the difference.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::acl::Acl;
use ottla_metadata::quota::QuotaEntity;
use ottla_metadata::{Image, Resource, resource_type};

use crate::new_topic::{NewTopic, Settings};

/// The topics that hold the coordinators' state.
pub(crate) const INTERNAL_TOPICS: [&str; 3] = [
    "__consumer_offsets",
    "__share_group_state",
    "__transaction_state",
];

/// Topics by name.
pub(crate) type Topics = BTreeMap<String, NewTopic>;

/// The dynamic configs of everything except topics.
pub(crate) type Configs = BTreeMap<Resource, Settings>;

/// One rule about who may do what.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AccessEntry {
    Acl(Acl),
    /// An entity, a key and the bits of the value.
    Quota(QuotaEntity, String, u64),
    /// A user and a SCRAM mechanism.
    Credential(String, i8),
}

impl AccessEntry {
    /// All entries of an image.
    pub fn all(image: &Image) -> BTreeSet<AccessEntry> {
        let acls = image.acls().iter();
        let mut all: BTreeSet<_> = acls.map(|(_, it)| AccessEntry::Acl(it.clone())).collect();
        for (entity, values) in image.quotas().iter() {
            for (key, value) in values {
                all.insert(AccessEntry::Quota(
                    entity.clone(),
                    key.clone(),
                    value.to_bits(),
                ));
            }
        }
        for user in image.scram_users() {
            let mechanisms = image.scram_user(user).into_iter().flat_map(BTreeMap::keys);
            all.extend(mechanisms.map(|it| AccessEntry::Credential(user.to_owned(), *it)));
        }
        all
    }
}

/// What exists in the broker at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    pub topics: Topics,
    pub configs: Configs,
    pub access: BTreeSet<AccessEntry>,
    /// The member ids of each group that has members.
    pub groups: BTreeMap<String, BTreeSet<String>>,
    pub transactional_ids: BTreeSet<String>,
}

impl Inventory {
    /// What an image contains. Groups and transactional ids are left empty.
    pub fn of(image: &Image) -> Inventory {
        let topics = image.topics();
        let topics = topics.filter(|topic| !INTERNAL_TOPICS.contains(&&*topic.name));
        let topics = topics.map(|topic| {
            let settings = image.config(&Resource::topic(&topic.name));
            let described = NewTopic {
                settings: settings.cloned().unwrap_or_default(),
                ..NewTopic::new(&topic.name, topic.partitions.len() as i32)
            };
            (described.name.clone(), described)
        });
        let configs = image.configs();
        let configs = configs.filter(|(resource, _)| resource.kind != resource_type::TOPIC);
        let configs = configs.map(|(resource, settings)| (resource.clone(), settings.clone()));
        Inventory {
            topics: topics.collect(),
            configs: configs.collect(),
            access: AccessEntry::all(image),
            ..Inventory::default()
        }
    }
}

/// The state that a reset restores.
#[derive(Debug, Default)]
pub(crate) struct Baseline {
    /// The topics that the builder named.
    pub declared_topics: Vec<NewTopic>,
    /// The topics that `create_topic` created between tests. A reset always empties them in place.
    pub setup_topics: Topics,
    /// The topics that appeared together with a service. They are kept while a service runs.
    pub service_topics: Topics,
    pub configs: Configs,
    pub access: BTreeSet<AccessEntry>,
    /// The groups that appeared between tests. Each is forgotten once it has no members.
    pub adopted_groups: BTreeSet<String>,
    /// The groups that `keep_group` named.
    pub kept_groups: BTreeSet<String>,
    /// The transactional ids that appeared between tests.
    pub transactional_ids: BTreeSet<String>,
    /// The groups in which a test left members. These may rejoin at any time, also between tests.
    leftover_groups: BTreeSet<String>,
    /// What existed when the last test ended or the broker started. `None` during a test.
    before_setup: Option<Inventory>,
    /// The topics that `create_topic` has created since then.
    created: BTreeSet<String>,
}

impl Baseline {
    /// The baseline of a broker that has just started.
    pub fn new(declared_topics: Vec<NewTopic>, at_start: Inventory) -> Baseline {
        Baseline {
            declared_topics,
            configs: at_start.configs.clone(),
            access: at_start.access.clone(),
            before_setup: Some(at_start),
            ..Baseline::default()
        }
    }

    /// Whether no test is running, so that what clients do now counts as setup.
    pub fn is_between_tests(&self) -> bool {
        self.before_setup.is_some()
    }

    /// Notes that the program itself created a topic.
    pub fn note_created(&mut self, topic: &str) {
        if self.is_between_tests() {
            self.created.insert(topic.to_owned());
        }
    }

    /// Notes what a test left behind.
    pub fn end_test(&mut self, left: Inventory) {
        self.before_setup = Some(left);
    }

    /// Adopts what has appeared since the last test. Returns the newly adopted groups.
    pub fn begin_test(&mut self, now: Inventory) -> Vec<String> {
        let Some(before) = self.before_setup.take() else {
            return Vec::new();
        };
        let groups = self.adopt_groups(&before, &now);
        let ids = now.transactional_ids.difference(&before.transactional_ids);
        self.transactional_ids.extend(ids.cloned());
        let created = std::mem::take(&mut self.created);
        for (name, topic) in now.topics {
            if created.contains(&name) {
                self.setup_topics.insert(name, topic);
            } else if !before.topics.contains_key(&name) {
                self.service_topics.insert(name, topic);
            }
        }
        self.adopt_configs(&before.configs, &now.configs);
        let is_removed = |it: &AccessEntry| before.access.contains(it) && !now.access.contains(it);
        self.access.retain(|it| !is_removed(it));
        self.access
            .extend(now.access.difference(&before.access).cloned());
        groups
    }

    fn adopt_groups(&mut self, before: &Inventory, now: &Inventory) -> Vec<String> {
        let mut adopted = Vec::new();
        for (group, members) in &now.groups {
            let earlier = before.groups.get(group);
            if earlier.is_some_and(|earlier| !earlier.is_disjoint(members)) {
                if !self.adopted_groups.contains(group) {
                    self.leftover_groups.insert(group.clone());
                }
            } else if !self.leftover_groups.contains(group) {
                self.adopted_groups.insert(group.clone());
                adopted.push(group.clone());
            }
        }
        adopted
    }

    /// Applies the changes between two sets of configs, key by key.
    fn adopt_configs(&mut self, before: &Configs, now: &Configs) {
        for (resource, settings) in before.iter().chain(now) {
            for key in settings.keys() {
                let value = |configs: &Configs| configs.get(resource)?.get(key).cloned();
                if value(before) == value(now) {
                    continue;
                }
                let kept = self.configs.entry(resource.clone()).or_default();
                match value(now) {
                    Some(value) => kept.insert(key.clone(), value),
                    None => kept.remove(key),
                };
            }
        }
    }

    /// The topics that exist after a reset. For one name, the test's description takes precedence.
    pub fn topics(&self, of_test: &[NewTopic]) -> Topics {
        let adopted = self
            .service_topics
            .values()
            .chain(self.setup_topics.values());
        let all = adopted.chain(&self.declared_topics).chain(of_test);
        all.map(|topic| (topic.name.clone(), topic.clone()))
            .collect()
    }
}
