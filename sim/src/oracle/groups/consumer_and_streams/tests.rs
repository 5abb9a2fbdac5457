//! Tests of the rules about records. The planted bugs in `planted/groups.ron` test the others.

use super::history::History;
use super::records::RecordRules;
use crate::history::consumer_and_streams::log::{Change, Classic, Current, Member};
use crate::history::consumer_and_streams::{Held, Protocol};

/// Commits each batch, and returns the first violation.
fn commit(batches: Vec<Vec<Change>>) -> Result<(), String> {
    let (mut history, mut rules) = (History::default(), RecordRules::default());
    for batch in batches {
        for change in batch {
            rules.on_record(&history, &change).map_err(|it| it.what)?;
            let is_modern = !matches!(change, Change::Classic(_));
            history.apply(0, is_modern.then_some(Protocol::Consumer), change)?;
        }
        rules.on_batch(&history).map_err(|it| it.what)?;
    }
    Ok(())
}

fn fails(batches: Vec<Vec<Change>>, expected: &str) {
    let why = commit(batches).expect_err(expected);
    assert!(why.contains(expected), "{why}");
}

fn held(partitions: &[i32]) -> Held {
    Held::active(partitions.iter().map(|index| (7, *index)).collect())
}

fn target(id: &str, partitions: &[i32]) -> Change {
    Change::Target(id.into(), Some(held(partitions)))
}

fn current(id: &str, epoch: i32, assigned: &[i32], revoking: &[i32]) -> Change {
    let all = assigned.iter().chain(revoking);
    let current = Current {
        epoch,
        previous_epoch: 0,
        assigned: held(assigned),
        revoking: held(revoking),
        since: all.map(|index| ((7, *index), 2)).collect(),
    };
    Change::Current(id.into(), Some(current))
}

/// A group in epoch 2, in which `a` holds partitions 0 and 1, and `b` waits for 2 and 3.
fn formed() -> Vec<Change> {
    let member = |id: &str| Change::Member(id.into(), Some(Member::default()));
    vec![
        member("a"),
        member("b"),
        Change::Epoch(Some(2)),
        target("a", &[0, 1]),
        target("b", &[2, 3]),
        Change::TargetEpoch(Some(2)),
        current("a", 2, &[0, 1], &[]),
        current("b", 2, &[], &[]),
    ]
}

fn tombstones() -> Vec<Change> {
    let both = |of: fn(&str) -> Change| ["a", "b"].map(of).to_vec();
    let steps = [
        both(|id| Change::Current(id.into(), None)),
        both(|id| Change::Target(id.into(), None)),
        vec![Change::TargetEpoch(None)],
        both(|id| Change::Member(id.into(), None)),
        vec![Change::Epoch(None)],
    ];
    steps.concat()
}

#[test]
fn tombstones_need_the_order_that_kafka_replays() {
    let mut downgrade = tombstones();
    downgrade.push(Change::Classic(Some(Classic {
        generation: 2,
        has_protocol_type: true,
        has_leader: true,
        members: [].into(),
    })));
    assert_eq!(commit(vec![formed(), downgrade.clone()]), Ok(()));
    let early = "comes before a required tombstone";
    fails(vec![formed(), downgrade.clone(), formed()], early);
    for omitted in 0..tombstones().len() {
        let mut incomplete = downgrade.clone();
        incomplete.remove(omitted);
        fails(vec![formed(), incomplete], early);
    }
}

#[test]
fn partition_being_revoked_has_no_second_holder() {
    let then = |changes| vec![formed(), changes];
    let taken = current("b", 2, &[1], &[]);
    let released = vec![current("a", 2, &[0], &[]), taken.clone()];
    assert_eq!(commit(then(released)), Ok(()));
    fails(then(vec![current("a", 2, &[0], &[1]), taken]), "held twice");
    fails(then(vec![current("b", 3, &[], &[])]), "has these epochs");
}

#[test]
fn uniform_assignment_is_balanced_and_stays() {
    let reassigned = |a: &[i32], b: &[i32]| {
        let (epoch, done) = (Change::Epoch(Some(3)), Change::TargetEpoch(Some(3)));
        vec![formed(), vec![epoch, target("a", a), target("b", b), done]]
    };
    assert_eq!(commit(reassigned(&[0, 1], &[2, 3])), Ok(()));
    assert_eq!(commit(reassigned(&[0, 1, 4], &[2, 3])), Ok(()));
    fails(reassigned(&[0, 2], &[1, 3]), "changed a balanced");
    fails(reassigned(&[0, 2, 4], &[1, 3]), "more partitions than");
    fails(reassigned(&[0, 1, 4, 5], &[2, 3]), "not balanced");
}
