//! A topic gains replicas when its cluster grows, but only if its creator left the replication
//! factor to the controller. A tool that computes a factor therefore omits it where it can.

use ottla_client::admin::{DescribeCluster, DescribeConfigs, Resource};
use ottla_client::{Admin, Error, Recovery};

/// The replication factor up to which Ottla's controller adds replicas.
const FULL_REPLICAS: usize = 3;

/// The replication of a topic that is created without any settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationDefaults {
    /// `default.replication.factor`.
    pub factor: usize,
    /// `min.insync.replicas`.
    pub min_isr: usize,
}

impl ReplicationDefaults {
    /// Reads the defaults from a broker. A user who may not read them gets Kafka's, the weakest.
    pub async fn of(admin: &Admin) -> Result<ReplicationDefaults, Error> {
        let brokers = admin.run(DescribeCluster::default()).await?.brokers;
        let resource = (brokers.first()).map_or(Resource::Cluster, |it| Resource::Broker(it.id));
        let entries = match admin.run(DescribeConfigs { resource }).await {
            Err(error) if error.recovery() != Recovery::Retry => Vec::new(),
            entries => entries?,
        };
        let value = |name: &str| {
            let entry = entries.iter().find(|it| it.name == name);
            entry.and_then(|it| it.value.as_ref()?.parse::<usize>().ok())
        };
        Ok(ReplicationDefaults {
            factor: value("default.replication.factor").unwrap_or(1),
            min_isr: value("min.insync.replicas").unwrap_or(1),
        })
    }

    /// The replication factor of a CreateTopics request that must result in `replicas`.
    pub fn request(self, replicas: usize) -> Option<i16> {
        let may_grow = replicas == self.factor && replicas < FULL_REPLICAS;
        (!may_grow).then(|| i16::try_from(replicas).unwrap_or(i16::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn factor_is_omitted_only_if_the_default_gives_the_same_replicas() {
        let request =
            |factor, replicas| ReplicationDefaults { factor, min_isr: 2 }.request(replicas);
        assert_eq!([request(1, 1), request(2, 2)], [None, None]);
        assert_eq!([request(1, 2), request(3, 3)], [Some(2), Some(3)]);
    }
}
