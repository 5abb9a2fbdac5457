//! The configs of a topic.

use ottla_client::admin::{DescribeConfigs, Resource};
use ottla_client::{Error, ErrorCode};

use crate::cluster::Cluster;

/// The configs of a topic.
#[derive(Default)]
pub struct Configs(Vec<(String, String)>);

impl Configs {
    /// Without the permission DescribeConfigs, the result is empty and callers assume defaults.
    pub async fn of(cluster: &Cluster, topic: &str) -> Result<Configs, Error> {
        let resource = Resource::Topic(topic.to_owned());
        let entries = match cluster.admin().run(DescribeConfigs { resource }).await {
            Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => Vec::new(),
            described => described?,
        };
        let pairs = entries
            .into_iter()
            .filter_map(|it| Some((it.name, it.value?)));
        Ok(pairs.collect())
    }

    /// The value of a config.
    pub fn text(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|it| it.0 == name)?;
        Some(value)
    }

    /// The value of a config, unless it is negative.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// Whether the caller may read the configs.
    pub fn are_known(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether `cleanup.policy` is known to include this policy.
    pub fn has_policy(&self, policy: &str) -> bool {
        let policies = self.text("cleanup.policy").unwrap_or_default();
        policies.split(',').any(|it| it.trim() == policy)
    }
}

impl FromIterator<(String, String)> for Configs {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Configs {
        Configs(pairs.into_iter().collect())
    }
}
