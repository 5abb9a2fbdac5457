//! Decides what survives a reset: what was set up between tests stays, and what a test did goes.
//!
//! On the wire, a long-lived service looks like a consumer that a test forgot to close. They differ
//! only in when they appeared, so the broker takes an [`Inventory`] at each end of the gap between
//! two tests and adopts the difference.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::{Image, Resource, resource_type};

use crate::new_topic::{NewTopic, Settings};

/// The topics that hold the coordinators' state.
pub(crate) const INTERNAL_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

/// Topics by name.
pub(crate) type Topics = BTreeMap<String, NewTopic>;

/// The dynamic configs of everything except topics.
pub(crate) type Configs = BTreeMap<Resource, Settings>;

/// What exists in the broker at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    pub topics: Topics,
    pub configs: Configs,
    /// The member ids of each group that has members.
    pub groups: BTreeMap<String, BTreeSet<String>>,
    pub transactional_ids: BTreeSet<String>,
}

impl Inventory {
    /// The topics and configs of an image. Groups and transactional ids are left empty.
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
