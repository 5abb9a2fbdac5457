//! A config that is valid by itself can still break a rule through the values that inherit from it
//! or override it. Such rules compare the effective configs before and after a change.

use std::collections::BTreeMap;

use ottla_metadata::config::{Layers, StaticConfig};
use ottla_metadata::{Image, Resource, resource_type};

/// The proposed configs of a topic, a broker or the cluster.
pub(crate) struct Proposal<'a> {
    pub(crate) image: &'a Image,
    /// The static settings of other brokers are unknown, so those of this node stand in for them.
    pub(crate) statics: &'a StaticConfig,
    pub(crate) resource: &'a Resource,
    pub(crate) values: &'a BTreeMap<String, String>,
}

impl<'a> Proposal<'a> {
    /// The layers before and after the change, on each broker that it affects. Without a topic,
    /// they give the defaults.
    pub(crate) fn layers(&self, topic: Option<&str>) -> Vec<(Layers<'a>, Layers<'a>)> {
        let image = self.image;
        let is_topic = self.resource.kind == resource_type::TOPIC;
        let is_cluster = *self.resource == Resource::cluster();
        let brokers = if is_topic || is_cluster {
            let own = image.brokers().map(|it| Resource::broker(it.id));
            let own = own.filter_map(|broker| image.config(&broker));
            own.map(Some).chain([None]).collect()
        } else {
            vec![image.config(self.resource)]
        };
        let compare = |broker| {
            let before = Layers {
                topic: topic.and_then(|name| image.config(&Resource::topic(name))),
                broker,
                cluster: image.config(&Resource::cluster()),
                statics: self.statics,
            };
            let mut after = before;
            match (is_topic, is_cluster) {
                (true, _) => after.topic = Some(self.values),
                (_, true) => after.cluster = Some(self.values),
                _ => after.broker = Some(self.values),
            }
            (before, after)
        };
        brokers.into_iter().map(compare).collect()
    }
}
