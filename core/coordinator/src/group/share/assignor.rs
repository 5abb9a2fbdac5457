//! The `simple` assignor of share groups (KIP-932), as a pure function.
//!
//! With `P` partitions and `M` members, each partition goes to `ceil(M / P)` members, so that no
//! member is idle. The members' counts differ by at most one, and within those rules members keep
//! their previous partitions. If the subscriptions differ, each topic is assigned separately among
//! its subscribers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_protocol::Uuid;

use crate::group::record::Partitions;

pub(super) const NAME: &str = "simple";

/// The id and the sorted, assignable partitions of each subscribed topic.
pub(super) type Topics<'a> = BTreeMap<&'a str, (Uuid, Vec<i32>)>;

/// The assignor's input for one member.
pub(super) struct Subscriber<'a> {
    pub topics: &'a BTreeSet<Arc<str>>,
    pub previous: &'a Partitions,
}

/// Returns the members' assignments, in the order of `members`.
pub(super) fn assign(members: &[Subscriber<'_>], topics: &Topics<'_>) -> Vec<Partitions> {
    let mut assigned = vec![Partitions::new(); members.len()];
    if members.windows(2).all(|it| it[0].topics == it[1].topics) {
        let pool = topics
            .values()
            .flat_map(|(id, indexes)| pairs(*id, indexes));
        let mut pool: Vec<(Uuid, i32)> = pool.collect();
        pool.sort_unstable();
        let previous = members.iter().map(|member| {
            let topics = member.previous.iter();
            topics.flat_map(|(id, indexes)| pairs(*id, indexes))
        });
        for (member, share) in spread(&pool, previous).into_iter().enumerate() {
            add(&mut assigned[member], &pool, share);
        }
        return assigned;
    }
    let mut subscribers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for topic in member.topics {
            subscribers.entry(topic).or_default().push(index);
        }
    }
    let mut load = vec![0; members.len()];
    for (name, (id, indexes)) in topics {
        let mut subscribers = subscribers.remove(name).unwrap_or_default();
        // Otherwise the same members would get the remainder of every topic.
        subscribers.sort_by_key(|member| load[*member]);
        let pool: Vec<(Uuid, i32)> = pairs(*id, indexes).collect();
        let previous = subscribers.iter().map(|member| {
            let indexes = members[*member].previous.get(id);
            pairs(*id, indexes.into_iter().flatten())
        });
        for (member, share) in subscribers.iter().zip(spread(&pool, previous)) {
            load[*member] += share.len();
            add(&mut assigned[*member], &pool, share);
        }
    }
    assigned
}

fn pairs<'a>(
    topic: Uuid,
    indexes: impl IntoIterator<Item = &'a i32>,
) -> impl Iterator<Item = (Uuid, i32)> {
    indexes.into_iter().map(move |index| (topic, *index))
}

fn add(assigned: &mut Partitions, pool: &[(Uuid, i32)], share: Vec<usize>) {
    for (topic, index) in share.into_iter().map(|at| pool[at]) {
        assigned.entry(topic).or_default().insert(index);
    }
}

/// Spreads a sorted pool of partitions over members, given the previous partitions of each. Returns
/// each member's positions in the pool.
fn spread(
    pool: &[(Uuid, i32)],
    previous: impl ExactSizeIterator<Item = impl Iterator<Item = (Uuid, i32)>>,
) -> Vec<Vec<usize>> {
    let members = previous.len();
    let mut shares = vec![Vec::new(); members];
    if pool.is_empty() || members == 0 {
        return shares;
    }
    let sharing = members.div_ceil(pool.len());
    let seats = sharing * pool.len();
    // Every member gets `quota` partitions, and `remainder` members get one more.
    let (quota, remainder) = (seats / members, seats % members);
    let mut free = vec![sharing; pool.len()];
    let mut previous: Vec<_> = previous
        .map(|it| it.filter_map(|partition| pool.binary_search(&partition).ok()))
        .collect();
    let mut keep = |mut previous: &mut dyn Iterator<Item = usize>| {
        let at = Iterator::find(&mut previous, |at| free[*at] > 0)?;
        free[at] -= 1;
        Some(at)
    };
    for (share, previous) in shares.iter_mut().zip(&mut previous) {
        share.extend(std::iter::from_fn(|| keep(previous)).take(quota));
    }
    let above = shares.iter_mut().zip(&mut previous);
    let above = above.filter_map(|(share, previous)| Some((share, keep(previous)?)));
    for (share, at) in above.take(remainder) {
        share.push(at);
    }
    // If partitions are shared, the quota is 1, so a member below it has none that could repeat.
    let seats = free.iter().enumerate();
    let mut seats = seats.flat_map(|(at, count)| std::iter::repeat_n(at, *count));
    for share in &mut shares {
        share.extend(seats.by_ref().take(quota.saturating_sub(share.len())));
    }
    let mut at_quota: VecDeque<&mut Vec<usize>> =
        shares.iter_mut().filter(|it| it.len() == quota).collect();
    for at in seats {
        let found = at_quota.iter().position(|share| !share.contains(&at));
        let share = found.and_then(|found| at_quota.remove(found));
        share
            .expect("more members are at their quota than share one partition")
            .push(at);
    }
    shares
}

#[cfg(test)]
mod tests;
