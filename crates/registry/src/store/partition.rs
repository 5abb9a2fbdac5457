//! Finds the partition's leader, and brings a replica up to the end of its log.
//!
//! A leader that has been replaced may not know it, and would hide later writes. So a read also
//! asks *witnesses*, which form a majority of the replicas with the leader, whether they know a
//! later leader epoch. A write in a later epoch has reached `min.insync.replicas`, which is a
//! majority too, so at least one of them does.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::Poll;

use ottla_client::admin::DescribeCluster;
use ottla_client::{Admin, Error, ErrorKind};

use super::replica::{Replica, Unreadable};
use super::requests::{Boundary, Describe, Fetch, FindOffset, View};
use super::topic::TOPIC;

/// A leader that knows the end of its log.
#[derive(Clone, Debug)]
pub struct Location {
    pub view: View,
    witnesses: Vec<i32>,
}

fn unavailable(why: &str) -> Error {
    Error::new(ErrorKind::Network, format!("topic {TOPIC} {why}"))
}

/// Whether an error lasts until an operator acts.
pub fn is_permanent(error: &Error) -> bool {
    // A node that is still starting may not have its users yet, so a failed login is not.
    error.kind() != ErrorKind::Authentication && error.is_denial()
        || [Error::invalid("").kind(), ErrorKind::Broken].contains(&error.kind())
}

/// Removes the first future that completes, and returns its output.
async fn next<F: Future>(pending: &mut Vec<Pin<Box<F>>>) -> Option<F::Output> {
    std::future::poll_fn(|cx| {
        for index in 0..pending.len() {
            if let Poll::Ready(output) = pending[index].as_mut().poll(cx) {
                pending.swap_remove(index);
                return Poll::Ready(Some(output));
            }
        }
        if pending.is_empty() {
            Poll::Ready(None)
        } else {
            Poll::Pending
        }
    })
    .await
}

/// Returns `None` if the topic does not exist. It asks all brokers, because any one of them may
/// lag behind the topic's creation or an election.
pub async fn locate(admin: &Admin) -> Result<Option<Location>, Error> {
    let brokers = admin.run(DescribeCluster::default()).await?.brokers;
    let describe = |id| Box::pin(async move { (id, admin.run(Describe(id)).await) });
    let mut pending: Vec<_> = brokers.iter().map(|it| describe(it.id)).collect();
    let (mut responders, mut newest) = (Vec::new(), None::<View>);
    let mut failure = unavailable("is unavailable: too few brokers are running");
    while let Some((broker, response)) = next(&mut pending).await {
        match response {
            Ok(view) => {
                responders.push(broker);
                newest = newest.into_iter().chain(view).max_by_key(|it| it.epoch);
            }
            Err(error) if error.is_denial() => return Err(error),
            Err(error) => failure = unavailable(&format!("is unavailable: {error}")),
        }
        if let Some(view) = newest.as_ref().filter(|it| responders.contains(&it.leader)) {
            let others = responders
                .iter()
                .filter(|it| **it != view.leader && view.replicas.contains(it));
            let needed = view.replicas.len().saturating_sub(1) / 2;
            let witnesses: Vec<_> = others.copied().take(needed).collect();
            if witnesses.len() == needed {
                return confirm(
                    admin,
                    Location {
                        view: view.clone(),
                        witnesses,
                    },
                )
                .await
                .map(Some);
            }
        }
    }
    match newest {
        Some(view) if view.leader < 0 => Err(unavailable("has no leader")),
        None if brokers.len().div_ceil(2).max(1) <= responders.len() => Ok(None),
        _ => Err(failure),
    }
}

async fn confirm(admin: &Admin, location: Location) -> Result<Location, Error> {
    let partitions = location.view.partitions;
    if partitions != 1 {
        return Err(Error::invalid(format!(
            "topic {TOPIC} has {partitions} partitions, and the registry needs exactly one: \
             if it has no schemas, set state.topic.protection.enable=false and delete it"
        )));
    }
    admin
        .run(FindOffset(location.view.clone(), Boundary::End))
        .await?;
    Ok(location)
}

/// Applies every batch that was committed before this call.
pub async fn catch_up(
    admin: &Admin,
    location: &Location,
    replica: &RefCell<Replica>,
) -> Result<(), Error> {
    let view = &location.view;
    let testimonies: Vec<_> = location
        .witnesses
        .iter()
        .map(|it| admin.run(Describe(*it)))
        .collect();
    for testimony in testimonies {
        if !testimony
            .await?
            .is_some_and(|it| it.topic == view.topic && it.epoch <= view.epoch)
        {
            return Err(unavailable("has a new leader"));
        }
    }
    if replica.borrow().position.topic == view.topic && read(admin, view, replica).await? {
        return Ok(());
    }
    // Lookups use the old state until the new one is complete.
    let mut fresh = Replica::new(view.topic);
    fresh.position.offset = admin.run(FindOffset(view.clone(), Boundary::Start)).await?;
    let fresh = RefCell::new(fresh);
    if !read(admin, view, &fresh).await? {
        return Err(unavailable("was truncated while it was read"));
    }
    replica.borrow_mut().replace(fresh.into_inner());
    Ok(())
}

/// Reads to the end. Returns false if the log does not continue what the replica has read.
async fn read(admin: &Admin, view: &View, replica: &RefCell<Replica>) -> Result<bool, Error> {
    loop {
        let (offset, last_epoch) = (replica.borrow().position.offset, replica.borrow().epoch);
        let fetched = admin
            .run(Fetch::<false> {
                view: view.clone(),
                offset,
                last_epoch,
            })
            .await?;
        let mut replica = replica.borrow_mut();
        match replica.apply(&fetched.batches) {
            Ok(()) if !fetched.has_diverged => {}
            Ok(()) | Err(Unreadable::Gap) => return Ok(false),
            Err(Unreadable::Corrupt(why)) => {
                let message = format!(
                    "topic {TOPIC} is corrupt at offset {}: {why}",
                    replica.position.offset
                );
                return Err(Error::new(ErrorKind::Broken, message));
            }
        }
        if fetched.high_watermark <= replica.position.offset {
            replica.is_loaded = true;
            return Ok(true);
        }
        if replica.position.offset == offset {
            return Err(unavailable(&format!("has no batch at offset {offset}")));
        }
    }
}
