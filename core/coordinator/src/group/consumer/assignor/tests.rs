//! Seeded property tests of the assignors.

use std::collections::BTreeSet;

use ottla_machine::Rng;

use super::{Input, InputMember, Partition, assign};

fn below(rng: &mut Rng, limit: usize) -> usize {
    rng.below(limit as u64) as usize
}

/// A group whose previous targets overlap, and include partitions that do not exist.
fn random_group(seed: u64, max_subscriptions: usize) -> Input {
    let rng = &mut Rng::new([5; 32]).child(seed);
    let topics = 1 + below(rng, 6);
    let subscriptions = 1 + below(rng, max_subscriptions);
    let member = |rng: &mut Rng| InputMember {
        subscription: below(rng, subscriptions),
        previous: (0..below(rng, 3) * below(rng, 15))
            .map(|_| (below(rng, topics), below(rng, 14) as i32 - 1))
            .collect(),
    };
    Input {
        partition_counts: (0..topics).map(|_| below(rng, 13) as i32).collect(),
        subscriptions: (0..subscriptions)
            .map(|_| (0..topics).filter(|_| below(rng, 3) > 0).collect())
            .collect(),
        members: (0..below(rng, 9)).map(|_| member(rng)).collect(),
    }
}

fn topics_of(input: &Input, member: usize) -> &[usize] {
    &input.subscriptions[input.members[member].subscription]
}

/// Runs an assignor, checks that the result is complete, and makes it the previous target. Returns
/// the number of partitions that stayed.
fn reassign(assignor: &str, input: &mut Input) -> usize {
    let assignment = assign(assignor, input);
    let used: BTreeSet<usize> = input.members.iter().map(|it| it.subscription).collect();
    let topics = used.iter().flat_map(|it| &input.subscriptions[*it]);
    let topics: BTreeSet<usize> = topics.copied().collect();
    let expected: Vec<Partition> = topics
        .into_iter()
        .flat_map(|topic| (0..input.partition_counts[topic]).map(move |it| (topic, it)))
        .collect();
    let mut assigned = assignment.concat();
    assigned.sort_unstable();
    assert_eq!(assigned, expected);
    let mut stayed = 0;
    for (member, mut partitions) in assignment.into_iter().enumerate() {
        let topics = topics_of(input, member);
        assert!(partitions.iter().all(|it| topics.contains(&it.0)));
        let previous = &mut input.members[member].previous;
        stayed += partitions.iter().filter(|it| previous.contains(it)).count();
        partitions.sort_unstable();
        *previous = partitions;
    }
    stayed
}

fn assert_balanced(input: &Input) {
    let mut lowest = vec![usize::MAX; input.partition_counts.len()];
    for (index, member) in input.members.iter().enumerate() {
        for topic in topics_of(input, index) {
            lowest[*topic] = lowest[*topic].min(member.previous.len());
        }
    }
    for InputMember { previous, .. } in &input.members {
        let is_balanced = previous.iter().all(|it| previous.len() <= lowest[it.0] + 1);
        assert!(is_balanced, "{input:?}");
    }
}

#[test]
fn uniform_is_complete_balanced_and_then_unchanged() {
    for seed in 0..1_000 {
        let mut input = random_group(seed, 5);
        reassign("uniform", &mut input);
        assert_balanced(&input);
        let total: usize = input.members.iter().map(|it| it.previous.len()).sum();
        input.members.reverse();
        assert_eq!(reassign("uniform", &mut input), total, "seed {seed}");
    }
}

#[test]
fn uniform_moves_the_minimum_in_a_homogeneous_group() {
    for seed in 0..1_000 {
        let mut input = random_group(seed, 1);
        reassign("uniform", &mut input);
        let rng = &mut Rng::new([6; 32]).child(seed);
        input.members.retain(|_| below(rng, 4) > 0);
        for _ in 0..=below(rng, 3) {
            let at = below(rng, input.members.len() + 1);
            input.members.insert(at, InputMember::default());
        }
        input.partition_counts[0] += below(rng, 4) as i32;
        let counts = input.subscriptions[0].iter();
        let total: usize = counts.map(|it| input.partition_counts[*it] as usize).sum();
        let (quota, extra) = (total / input.members.len(), total % input.members.len());
        let loads = input.members.iter().map(|it| it.previous.len());
        let above_quota = loads.clone().filter(|it| *it > quota).count();
        let best = loads.map(|it| it.min(quota)).sum::<usize>() + above_quota.min(extra);
        assert_eq!(reassign("uniform", &mut input), best, "seed {seed}");
        assert_balanced(&input);
    }
}

#[test]
fn uniform_gives_a_new_member_a_mix_of_topics() {
    let mut input = Input {
        partition_counts: vec![12; 3],
        subscriptions: vec![vec![0, 1, 2]],
        members: vec![InputMember::default(); 3],
    };
    reassign("uniform", &mut input);
    input.members.push(InputMember::default());
    reassign("uniform", &mut input);
    let topics: Vec<usize> = input.members[3].previous.iter().map(|it| it.0).collect();
    assert_eq!(topics, [0, 0, 0, 1, 1, 1, 2, 2, 2]);
}

#[test]
fn range_gives_contiguous_ranges_in_member_order() {
    for seed in 0..500 {
        let mut input = random_group(seed, 4);
        reassign("range", &mut input);
        for topic in 0..input.partition_counts.len() {
            let members = 0..input.members.len();
            let ranges: Vec<Vec<i32>> = members
                .filter(|member| topics_of(&input, *member).contains(&topic))
                .map(|member| input.members[member].previous.iter())
                .map(|all| all.filter(|it| it.0 == topic).map(|it| it.1).collect())
                .collect();
            assert!(ranges.concat().is_sorted(), "seed {seed}");
            assert!(ranges.is_sorted_by(|a, b| a.len() >= b.len()));
            assert!(ranges.iter().all(|it| ranges[0].len() <= it.len() + 1));
        }
    }
}

#[test]
fn thousand_members_share_ten_thousand_partitions() {
    let rng = &mut Rng::new([7; 32]);
    for subscriptions in [1, 1_000] {
        let mut topics = || {
            (0..100)
                .filter(|_| subscriptions == 1 || below(rng, 4) == 0)
                .collect()
        };
        let member = |index: usize| InputMember {
            subscription: index % subscriptions,
            previous: Vec::new(),
        };
        let mut input = Input {
            partition_counts: vec![100; 100],
            subscriptions: (0..subscriptions).map(|_| topics()).collect(),
            members: (0..999).map(member).collect(),
        };
        reassign("range", &mut input.clone());
        reassign("uniform", &mut input);
        input.members.push(member(999));
        let moved = 10_000 - reassign("uniform", &mut input);
        assert_balanced(&input);
        assert!((9..=30).contains(&moved), "{moved} partitions moved");
    }
}
