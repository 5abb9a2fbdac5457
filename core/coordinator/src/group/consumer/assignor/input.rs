//! A consumer group as an assignor sees it.

/// An index into [`Input::partition_counts`], and a partition of that topic.
pub(in crate::group) type Partition = (usize, i32);

/// The input of an assignor.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct Input {
    /// The number of partitions of each topic.
    pub partition_counts: Vec<i32>,
    /// The distinct subscriptions. Each lists its topics once.
    pub subscriptions: Vec<Vec<usize>>,
    /// The static members by instance id, followed by the others by member id.
    pub members: Vec<InputMember>,
}

/// One member.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct InputMember {
    /// An index into [`Input::subscriptions`].
    pub subscription: usize,
    /// The previous target assignment. It may be outdated, and may overlap another member's.
    pub previous: Vec<Partition>,
}

/// Topics that have the same subscribers.
pub(super) struct Pool {
    pub topics: Vec<usize>,
    /// In the order of [`Input::members`], and never empty.
    pub members: Vec<usize>,
}

impl Input {
    /// Groups the subscribed topics by their subscribers. A homogeneous group has one pool.
    pub(super) fn pools(&self) -> Vec<Pool> {
        let mut members_of = vec![Vec::new(); self.subscriptions.len()];
        for (index, member) in self.members.iter().enumerate() {
            members_of[member.subscription].push(index);
        }
        let mut subscriptions_of = vec![Vec::new(); self.partition_counts.len()];
        for (index, topics) in self.subscriptions.iter().enumerate() {
            for topic in topics.iter().filter(|_| !members_of[index].is_empty()) {
                subscriptions_of[*topic].push(index);
            }
        }
        let mut topics_of = std::collections::BTreeMap::<&[usize], Vec<usize>>::new();
        for (topic, subscriptions) in subscriptions_of.iter().enumerate() {
            if !subscriptions.is_empty() {
                topics_of.entry(subscriptions).or_default().push(topic);
            }
        }
        let pools = topics_of.into_iter().map(|(subscriptions, topics)| {
            let members = subscriptions.iter().flat_map(|it| &members_of[*it]);
            let mut members: Vec<usize> = members.copied().collect();
            members.sort_unstable();
            Pool { topics, members }
        });
        pools.collect()
    }
}
