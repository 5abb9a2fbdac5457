//! Properties of the assignor over seeded histories of joins, departures and new partitions.

use ottla_machine::Rng;

use super::*;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

type Member = (BTreeSet<Arc<str>>, Partitions);

fn topics(counts: &[i32]) -> Topics<'static> {
    let topics = NAMES.iter().zip(counts).zip(0..);
    // The ids sort in the opposite order of the names.
    let topics =
        topics.map(|((name, count), at)| (*name, (Uuid([9 - at; 16]), (0..*count).collect())));
    topics.collect()
}

fn member(names: &[&str]) -> Member {
    (
        names.iter().map(|it| (*it).into()).collect(),
        Partitions::new(),
    )
}

/// Reassigns, and returns how many partitions the members have lost.
fn reassign(members: &mut [Member], topics: &Topics<'_>) -> usize {
    let subscribers = members.iter();
    let subscribers = subscribers.map(|(topics, previous)| Subscriber { topics, previous });
    let assigned = assign(&subscribers.collect::<Vec<_>>(), topics);
    let mut lost = 0;
    for (member, new) in members.iter_mut().zip(assigned) {
        lost += flat(&member.1).difference(&flat(&new)).count();
        member.1 = new;
    }
    lost
}

fn flat(partitions: &Partitions) -> BTreeSet<(Uuid, i32)> {
    let topics = partitions.iter();
    topics
        .flat_map(|(id, indexes)| pairs(*id, indexes))
        .collect()
}

/// Checks the sharing and the balance of a pool among the members that subscribe to it.
fn check_pool(pool: &BTreeSet<(Uuid, i32)>, members: &[&Member], seed: u8) {
    let shares = members.iter().map(|it| &flat(&it.1) & pool);
    let shares: Vec<BTreeSet<(Uuid, i32)>> = shares.collect();
    for partition in pool {
        let holders = shares.iter().filter(|it| it.contains(partition)).count();
        assert_eq!(holders, members.len().div_ceil(pool.len()), "seed {seed}");
    }
    let sizes = || shares.iter().map(BTreeSet::len);
    let (least, most) = (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0));
    assert!(most - least <= 1, "seed {seed}: {shares:?}");
    assert!(least > 0 || most == 0, "seed {seed}: a member is idle");
}

fn check(members: &[Member], topics: &Topics<'_>, seed: u8) {
    let pool = |names: &mut dyn Iterator<Item = &str>| -> BTreeSet<(Uuid, i32)> {
        let found = names.filter_map(|name| topics.get(name));
        found
            .flat_map(|(id, indexes)| pairs(*id, indexes))
            .collect()
    };
    for (names, assigned) in members {
        let allowed = pool(&mut names.iter().map(|it| &**it));
        assert!(flat(assigned).is_subset(&allowed), "seed {seed}");
    }
    if members.iter().all(|it| it.0 == members[0].0) {
        let everyone: Vec<&Member> = members.iter().collect();
        return check_pool(&pool(&mut topics.keys().copied()), &everyone, seed);
    }
    for name in topics.keys() {
        let subscribers: Vec<&Member> = members.iter().filter(|it| it.0.contains(*name)).collect();
        check_pool(&pool(&mut [*name].into_iter()), &subscribers, seed);
    }
}

#[test]
fn assignments_are_complete_balanced_and_stable() {
    for seed in 0..120 {
        let mut rng = Rng::new([seed; 32]);
        let mut below = |limit: usize| rng.below(limit as u64) as usize;
        let mut counts = NAMES.map(|_| below(1 + usize::from(seed) % 5) as i32);
        let mut members: Vec<Member> = Vec::new();
        for _ in 0..16 {
            match below(4) {
                0 => counts[below(NAMES.len())] = below(6) as i32,
                1 if !members.is_empty() => drop(members.remove(below(members.len()))),
                _ => {
                    let names = NAMES.into_iter().filter(|_| seed % 2 == 0 || below(2) == 0);
                    let joining = member(&names.collect::<Vec<_>>());
                    members.insert(below(members.len() + 1), joining);
                }
            }
            let mut topics = topics(&counts);
            topics.retain(|name, _| members.iter().any(|it| it.0.contains(*name)));
            reassign(&mut members, &topics);
            check(&members, &topics, seed);
            assert_eq!(reassign(&mut members, &topics), 0, "seed {seed}");
        }
    }
}

#[test]
fn joining_member_takes_only_its_own_share() {
    let topics = topics(&[25, 35]);
    let mut members = vec![member(&["a", "b"])];
    reassign(&mut members, &topics);
    for count in 2..=70 {
        members.insert(count / 2, member(&["a", "b"]));
        let lost = reassign(&mut members, &topics);
        check(&members, &topics, 0);
        assert!(
            lost <= 60_usize.div_ceil(count),
            "{count} members lost {lost}"
        );
    }
}

#[test]
fn remainders_of_separate_topics_go_to_different_members() {
    let mut members = [member(&NAMES), member(&NAMES), member(&[])];
    reassign(&mut members, &topics(&[3, 3, 3, 3]));
    assert_eq!(members.map(|it| flat(&it.1).len()), [6, 6, 0]);
}
