//! Creates the topics and partitions that the target lacks. One topic's failure stops no other.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ottla_client::Error;
use ottla_client::admin::{CreatePartitions, CreateTopic, CreateTopics, Resource};

use super::clusters::Side;
use super::configs::{Change, ESSENTIAL, is_rejection};
use super::failure::{Failure, Result};
use super::options::Options;
use super::topics::{self, Action, Failures, TopicPlan};

const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Carries out the actions of some plans, and notes the ids of the new topics.
pub(super) async fn apply(
    target: &Side,
    plans: &mut [TopicPlan],
    options: &Options,
) -> Result<Failures> {
    let mut new = Vec::from_iter(plans.iter_mut().filter(|it| it.action == Action::Create));
    let mut errors = create(target, &new, false).await?;
    let is_rejected = |it: &mut &mut TopicPlan| errors.get(&it.topic).is_some_and(is_rejection);
    let mut rejected = Vec::from_iter(new.extract_if(.., is_rejected));
    errors.retain(|_, it| !is_rejection(it));
    leave_out_rejected(target, &mut rejected, options).await?;
    errors.append(&mut create(target, &rejected, false).await?);
    new.append(&mut rejected);
    new.retain(|it| !errors.contains_key(&it.topic));
    await_ids(target, new).await?;
    for it in plans.iter().filter(|it| it.action == Action::AddPartitions) {
        let (topic, partitions) = (it.topic.clone(), it.partitions as i32);
        let added = target.admin.run(CreatePartitions { topic, partitions });
        errors.extend(added.await.err().map(|error| (it.topic.clone(), error)));
    }
    let failures = errors.into_iter();
    let failures = failures.map(|(name, error)| (name, Failure::of(target.role, &error)));
    Ok(Failures::from_iter(failures))
}

async fn create(
    target: &Side,
    plans: &[&mut TopicPlan],
    validate_only: bool,
) -> Result<BTreeMap<String, Error>> {
    let topics = plans.iter().map(|it| CreateTopic {
        replication_factor: it.requested_factor,
        configs: it.configs.clone(),
        validate_only,
        ..CreateTopic::new(&it.topic, it.partitions as i32)
    });
    let topics = topics.collect();
    let (_, errors) = target.run(CreateTopics { topics }).await?.split();
    Ok(errors)
}

/// An error names its config only in prose, so this adds the optional configs one at a time.
async fn leave_out_rejected(
    target: &Side,
    plans: &mut [&mut TopicPlan],
    options: &Options,
) -> Result {
    let is_optional = |name: &String, _: &mut String| {
        !ESSENTIAL.contains(&name.as_str()) && !options.configs.contains_key(name)
    };
    let mut untried = Vec::new();
    for plan in plans.iter_mut() {
        untried.push(Vec::from_iter(plan.configs.extract_if(.., is_optional)));
    }
    while untried.iter().any(|it| !it.is_empty()) {
        let tried = Vec::from_iter(untried.iter_mut().map(Vec::pop));
        for (plan, config) in plans.iter_mut().zip(&tried) {
            plan.configs.extend(config.clone());
        }
        let mut errors = create(target, plans, true).await?;
        for (plan, config) in plans.iter_mut().zip(tried) {
            let error = errors.remove(&plan.topic).filter(is_rejection);
            if let Some((name, _)) = config
                && error.is_some()
            {
                let change = Change {
                    resource: Resource::Topic(plan.topic.clone()),
                    value: plan.configs.remove(&name),
                    name,
                    error,
                };
                plan.warnings.push(change.left_out_warning());
            }
        }
    }
    Ok(())
}

async fn await_ids(target: &Side, mut plans: Vec<&mut TopicPlan>) -> Result {
    let started = Instant::now();
    while !plans.is_empty() {
        if PROPAGATION_TIMEOUT < started.elapsed() {
            return Err(Failure::retry(
                "the target does not list the new topics yet",
            ));
        }
        let existing = topics::list(target).await?;
        plans.retain_mut(|plan| match existing.get(&plan.topic) {
            Some(topic) => {
                plan.topic_ids[1] = topic.id.clone();
                false
            }
            None => true,
        });
        if !plans.is_empty() {
            target.sleep(Duration::from_millis(100)).await?;
        }
    }
    Ok(())
}
