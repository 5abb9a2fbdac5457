//! Creates the topics of a service, and keeps their configs safe.

use std::collections::BTreeMap;

use ottla_client::Recovery;
use ottla_client::admin::{AlterConfigs, CreateTopic, DescribeCluster, Resource, TopicDescription};
use ottla_operations::replication::ReplicationDefaults;

use crate::cluster::Cluster;
use crate::configs::Configs;
use crate::error::{ErrorKind, Result};

/// The least replication factor of a new topic, if the cluster has that many brokers.
const SAFE_REPLICAS: usize = 3;

/// One of a service's topics. They all have one partition.
pub struct InternalTopic<'a> {
    /// The name.
    pub name: String,
    /// The configs without which it would lose records.
    pub required: &'a [(&'a str, &'a str)],
    /// Further configs of a new topic, which administrators may change.
    pub defaults: &'a [(&'a str, &'a str)],
}

/// The outcome of checking an existing topic.
#[derive(Debug, Default)]
pub struct Findings {
    /// The configs that the check has corrected, and a lack of replicas.
    pub warnings: Vec<String>,
    /// The wrong configs that the caller may not correct.
    pub hazard: Option<String>,
}

impl Findings {
    /// All messages.
    pub fn into_all(self) -> impl Iterator<Item = String> {
        self.warnings.into_iter().chain(self.hazard)
    }
}

impl InternalTopic<'_> {
    /// Checks the topic, or creates it with at least the replicas of the `related` topics.
    pub async fn ensure(&self, cluster: &Cluster, related: &[&str]) -> Result<Findings> {
        if let Some(topic) = cluster.describe(&self.name).await? {
            return self.check(cluster, &topic).await;
        }
        let mut topic = CreateTopic::new(self.name.as_str(), 1);
        topic.replication_factor = replication_factor(cluster, related).await?;
        for (name, value) in self.required.iter().chain(self.defaults) {
            topic.configs.insert((*name).into(), (*value).into());
        }
        cluster.ensure_topic(topic).await?;
        Ok(Findings::default())
    }

    /// Corrects the required configs of the existing topic.
    pub async fn check(&self, cluster: &Cluster, topic: &TopicDescription) -> Result<Findings> {
        let name = &self.name;
        let mut findings = Findings::default();
        if replicas(topic) == 1 && 1 < cluster.admin().run(DescribeCluster {}).await?.brokers.len()
        {
            findings.warnings.push(format!(
                "topic {name} has only one replica, so it is lost with that broker's disk: raise \
                 its replication factor, as with `ottla cluster rebalance --topic {name} -r N`"
            ));
        }
        let actual = Configs::of(cluster, name).await?;
        let mut wrong = Vec::new();
        let mut right = Vec::new();
        let mut configs = BTreeMap::new();
        for (config, required) in self.required {
            if let Some(value) = actual.text(config).filter(|it| it != required) {
                wrong.push(format!("{config}={value}"));
                right.push(format!("{config}={required}"));
                configs.insert((*config).to_owned(), Some((*required).to_owned()));
            }
        }
        if configs.is_empty() {
            return Ok(findings);
        }
        let problem = format!(
            "topic {name} would lose records with {}",
            wrong.join(" and ")
        );
        let right = right.join(" and ");
        let change = AlterConfigs {
            resource: Resource::Topic(name.clone()),
            configs,
            validate_only: false,
        };
        match cluster.admin().run(change).await {
            Ok(()) => (findings.warnings).push(format!("{problem}, so it now has {right}")),
            Err(error) if error.recovery() == Recovery::Retry => return Err(error.into()),
            Err(error) => findings.hazard = Some(format!("{problem}: set {right} ({error})")),
        }
        Ok(findings)
    }
}

/// The replication factor of a topic's least replicated partition.
pub(crate) fn replicas(topic: &TopicDescription) -> usize {
    let counts = topic.partitions.iter().map(|it| it.replicas.len());
    counts.min().unwrap_or(0)
}

/// `None` leaves the choice to the broker, whose default is then at least as high.
pub(crate) async fn at_least(cluster: &Cluster, replicas: usize) -> Result<Option<i16>> {
    if replicas <= 1 {
        return Ok(None);
    }
    let defaults = ReplicationDefaults::of(cluster.admin()).await?;
    Ok(defaults.request(replicas.max(defaults.factor)))
}

async fn replication_factor(cluster: &Cluster, related: &[&str]) -> Result<Option<i16>> {
    let brokers = cluster.admin().run(DescribeCluster {}).await?.brokers;
    let mut wanted = brokers.len().min(SAFE_REPLICAS);
    for topic in related {
        let described = match cluster.describe(topic).await {
            // The query reports a missing ACL, and it runs only once its state topic exists.
            Err(error) if error.kind == ErrorKind::Denied => None,
            described => described?,
        };
        wanted = wanted.max(described.as_ref().map_or(0, replicas));
    }
    at_least(cluster, wanted).await
}
