//! The program that creates the topics and changes the cluster, with the client's admin calls. Its
//! calls may fail, but each must end.

use ottla_client_core::admin::{
    CreatePartitions, CreateTopic, DeleteRecords, DeleteTopic, ElectLeaders, Operation,
    PartitionOffset, ReassignPartition,
};
use ottla_client_core::{ErrorCode, Role};

use super::handle::{Env, FOREVER, Handle};
use crate::script::applications::{Action, Topic, TopicScript};
use crate::script::{MS, SECOND};

/// Runs until the other applications have finished.
pub async fn run(env: Env, topics: Vec<TopicScript>) -> bool {
    let admin = env.start(Role::Admin);
    for topic in &topics {
        create(&admin, topic).await;
    }
    let recreated = topics.iter().find(|it| it.topic == Topic::Recreated);
    let mut has_deleted = false;
    while !env.oracles().is_written(3) {
        match env.take_step() {
            Some(Action::AddPartition(topic)) => {
                let partitions = env.oracles().logs.of(topic).count() as i32 + 1;
                let topic = topic.name().to_owned();
                call(&admin, CreatePartitions { topic, partitions }).await;
            }
            Some(Action::MoveLeader { nth, first }) => move_leader(&admin, nth, first).await,
            Some(Action::DeleteRecords { topic, keeps }) => {
                delete_records(&admin, topic, keeps).await
            }
            Some(Action::Recreate) => {
                let topic = Topic::Recreated.name().to_owned();
                call(&admin, DeleteTopic { topic }).await;
                has_deleted = true;
            }
            Some(other) => panic!("an operator cannot perform {other:?}"),
            None => env.sleep(env.idle_time()).await,
        }
        // A deletion that has timed out may still take effect.
        if let Some(topic) = recreated.filter(|_| has_deleted) {
            create(&admin, topic).await;
        }
    }
    admin.close(SECOND).await;
    true
}

/// Returns whether the call has succeeded, or has found its topic already there.
async fn call(admin: &Handle, operation: impl Operation) -> bool {
    let ticket = admin.with(|it| it.run(operation));
    let result = admin
        .result(ticket.expect("the call is valid"), FOREVER)
        .await;
    result
        .err()
        .is_none_or(|it| it.is(ErrorCode::TopicAlreadyExists))
}

async fn create(admin: &Handle, script: &TopicScript) {
    let operation = CreateTopic {
        configs: script.settings.clone(),
        ..CreateTopic::new(script.topic.name(), script.partitions)
    };
    while !call(admin, operation.clone()).await {
        admin.env.sleep(200 * MS).await;
    }
}

async fn delete_records(admin: &Handle, topic: Topic, keeps: u32) {
    let mut before = Vec::new();
    for (id, log) in &mut admin.env.oracles().logs.partitions {
        if *id.topic == *topic.name() {
            let offset = (log.end - i64::from(keeps)).max(0);
            // A call that fails may still take effect.
            log.deleted_below = log.deleted_below.max(offset);
            before.push(PartitionOffset {
                topic: topic.name().to_owned(),
                partition: id.partition,
                offset,
            });
        }
    }
    if !before.is_empty() {
        call(admin, DeleteRecords { before }).await;
    }
}

async fn move_leader(admin: &Handle, nth: u32, first: u32) {
    let env = &admin.env;
    let partitions: Vec<_> = env.oracles().logs.partitions.keys().cloned().collect();
    let Some(id) = partitions.get(nth as usize % partitions.len().max(1)) else {
        return;
    };
    let brokers: Vec<i32> = env.run.topology.brokers().map(|it| it.0).collect();
    let count = env.run.default_replicas() as usize;
    let replicas = brokers.iter().copied().cycle().skip(first as usize);
    let reassign = ReassignPartition {
        topic: id.topic.to_string(),
        partition: id.partition,
        replicas: Some(replicas.take(count).collect()),
    };
    call(admin, reassign).await;
    let (partitions, unclean) = (Some(vec![id.clone()]), false);
    let elect = ElectLeaders {
        partitions,
        unclean,
    };
    call(admin, elect).await;
}
