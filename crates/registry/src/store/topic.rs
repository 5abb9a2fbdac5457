//! Creates `_schemas`, and checks that an existing one cannot lose schemas.

use std::collections::BTreeMap;

use ottla_client::admin::{AlterConfigs, CreateTopic, DescribeCluster, DescribeConfigs, Resource};
use ottla_client::{Admin, Error, ErrorCode};

use crate::limits::BATCH_BYTES;

/// The topic with the registry's state.
pub const TOPIC: &str = "_schemas";

const POLICY: &str = "cleanup.policy";

/// Creates the topic with as many replicas as `__consumer_offsets` gets, unless it exists.
pub async fn create(admin: &Admin) -> Result<(), Error> {
    let mut result = Ok(());
    for replicas in replication_factors(admin).await? {
        let mut configs = BTreeMap::from([
            (POLICY, "compact".to_owned()),
            ("max.message.bytes", BATCH_BYTES.to_string()),
            // Writers find their batches, and replace void records, long before compaction runs.
            ("min.compaction.lag.ms", "3600000".into()),
            // The leader's clock decides when it forgets the producer, and no writer's is rejected.
            ("message.timestamp.type", "LogAppendTime".into()),
            ("unclean.leader.election.enable", "false".into()),
        ]);
        if let Some(replicas) = replicas {
            configs.insert("min.insync.replicas", (replicas / 2 + 1).to_string());
        }
        let request = CreateTopic {
            replication_factor: replicas,
            configs: configs
                .into_iter()
                .map(|(name, it)| (name.into(), it))
                .collect(),
            ..CreateTopic::new(TOPIC, 1)
        };
        result = admin.run(request).await;
        match &result {
            Err(error) if error.is(ErrorCode::TopicAlreadyExists) => return Ok(()),
            Err(error) if error.is(ErrorCode::InvalidReplicationFactor) => {}
            _ => break,
        }
    }
    result
}

/// The factors to try. A node that lists three controllers sets the factor of `__consumer_offsets`
/// to three, so the first broker to start does not create the topic alone. `None` leaves a
/// smaller factor to the controller, which adds replicas when the cluster grows.
async fn replication_factors(admin: &Admin) -> Result<Vec<Option<i16>>, Error> {
    let cluster = admin.run(DescribeCluster::default()).await?;
    let resource = cluster
        .brokers
        .first()
        .map_or(Resource::Cluster, |it| Resource::Broker(it.id));
    let configs = match admin.run(DescribeConfigs { resource }).await {
        Err(error) if error.is(ErrorCode::ClusterAuthorizationFailed) => Vec::new(),
        configs => configs?,
    };
    let set = configs
        .iter()
        .find(|it| it.name == "offsets.topic.replication.factor" && it.source != "default");
    Ok(
        match set.and_then(|it| it.value.as_ref()?.parse::<i16>().ok()) {
            Some(factor) if 3 <= factor => vec![Some(factor)],
            Some(_) => vec![None],
            None => vec![Some(3), None],
        },
    )
}

/// Turns retention off, which is on if a client has created the topic by accident. Returns the
/// cleanup policy that it has replaced.
pub async fn require_compaction(admin: &Admin) -> Result<Option<String>, Error> {
    let resource = Resource::Topic(TOPIC.into());
    let configs = admin
        .run(DescribeConfigs {
            resource: resource.clone(),
        })
        .await?;
    let policy = configs
        .into_iter()
        .find(|it| it.name == POLICY)
        .and_then(|it| it.value);
    let wrong = policy.filter(|it| it.trim() != "compact");
    if wrong.is_some() {
        let configs = [(POLICY.to_owned(), Some("compact".to_owned()))].into();
        admin
            .run(AlterConfigs {
                resource,
                configs,
                validate_only: false,
            })
            .await?;
    }
    Ok(wrong)
}
