//! Tests of the transitions and decisions of [`Integrity`].

use super::*;
use crate::succession::{PeerLog, Supply};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

const ELECTED: View = View {
    role: Role::Elected,
    is_replicated: true,
    has_unconfirmed_end: false,
};

fn view(role: Role, has_unconfirmed_end: bool) -> View {
    View {
        role,
        has_unconfirmed_end,
        ..ELECTED
    }
}

/// A complete attempt to which only A has responded.
fn report(remainder: Remainder) -> AttemptReport {
    AttemptReport {
        responded: vec![(A, Some(Offset(3)))],
        is_complete: true,
        may_find_more: false,
        remainder,
    }
}

fn attempt(integrity: &mut Integrity, remainder: Remainder) -> bool {
    integrity.on_attempt_started(false);
    integrity.on_attempt_ended(ELECTED, report(remainder))
}

fn with_holes() -> Integrity {
    let mut integrity = Integrity::default();
    integrity.on_holes_found();
    integrity
}

fn unrepairable() -> Integrity {
    let mut integrity = with_holes();
    assert!(attempt(&mut integrity, Remainder::Exhausted));
    assert!(integrity.is_unrepairable());
    integrity
}

fn responding(node: NodeId) -> Peer {
    Peer {
        node,
        is_eligible: true,
        state: PeerState::Log(PeerLog {
            start: Offset(0),
            end: Offset(9),
            epoch: LeaderEpoch(1),
            high_watermark: Offset(0),
            unconfirmed_end: None,
            partners: None,
            diverges_at: None,
            supply: Supply::Possible,
        }),
    }
}

#[test]
fn metadata_confirms_only_a_log_that_no_other_replica_can_exceed() {
    let confirms = |view| {
        let mut integrity = Integrity::default();
        integrity.on_role(view);
        integrity.may_lead()
    };
    let only_replica = View {
        is_replicated: false,
        ..ELECTED
    };
    assert!(confirms(only_replica));
    for role in [Role::FirstLeader, Role::InSync] {
        assert!(confirms(view(role, false)) && !confirms(view(role, true)));
    }
    assert!(!confirms(ELECTED) && !confirms(view(Role::OutOfSync, false)));
}

#[test]
fn log_that_reopens_in_doubt_loses_its_confirmation() {
    let mut integrity = Integrity::default();
    integrity.on_step(Step::Lead);
    integrity.on_opened(ELECTED);
    assert!(integrity.may_lead());
    integrity.on_opened(view(Role::Elected, true));
    assert!(!integrity.may_lead());
}

#[test]
fn follower_in_doubt_needs_more_than_a_high_watermark() {
    let confirms = |role, has_committed_records, has_leader_epoch, is_at_end| {
        let mut integrity = Integrity::default();
        let progress = FollowerProgress {
            has_committed_records,
            has_leader_epoch,
            is_at_end,
        };
        let is_confirmed = integrity.on_fetched(view(role, true), progress);
        assert_eq!(is_confirmed, integrity.may_lead());
        is_confirmed
    };
    assert!(confirms(Role::InSync, true, true, false));
    assert!(confirms(Role::InSync, true, false, true));
    assert!(!confirms(Role::InSync, true, false, false));
    assert!(!confirms(Role::InSync, false, true, true));
    assert!(!confirms(Role::OutOfSync, true, true, true));
}

#[test]
fn wait_ends_with_fetched_records_or_another_leader() {
    let mut integrity = Integrity::default();
    integrity.on_step(Step::WaitForSilent);
    integrity.on_step(Step::Fetch(A));
    integrity.on_role(ELECTED);
    assert!(integrity.status(ELECTED).awaits_replicas);
    let mut deposed = integrity.clone();
    deposed.on_role(view(Role::OutOfSync, false));
    integrity.on_log_continued();
    assert_eq!(integrity, Integrity::default());
    assert_eq!(deposed, Integrity::default());
}

#[test]
fn waiver_applies_only_to_a_wait_and_its_leader_epoch() {
    let mut integrity = Integrity::default();
    assert!(!integrity.on_loss_accepted());
    assert_eq!(integrity, Integrity::default());
    integrity.on_step(Step::WaitForSilent);
    assert!(integrity.on_loss_accepted());
    assert_eq!(integrity.waiver(Waiver::None), Waiver::SilentPeers);
    assert_eq!(integrity.waiver(Waiver::All), Waiver::All);
    assert!(integrity.status(ELECTED).accepts_loss);
    integrity.on_new_epoch();
    assert_eq!(integrity.waiver(Waiver::None), Waiver::None);
}

#[test]
fn follower_joins_isr_only_with_committed_holes_that_it_cannot_fill() {
    let mut integrity = with_holes();
    assert!(!attempt(&mut integrity, Remainder::Retry));
    assert!(!integrity.may_join_isr(false));
    assert!(attempt(&mut integrity, Remainder::Exhausted));
    assert!(integrity.may_join_isr(false) && !integrity.may_join_isr(true));
    assert!(integrity.on_holes_gone() && !integrity.has_failed_repair());
    assert!(!integrity.on_holes_gone());
}

#[test]
fn hole_found_during_an_attempt_makes_it_inconclusive() {
    let mut integrity = unrepairable();
    integrity.on_attempt_started(false);
    integrity.on_holes_found();
    assert!(integrity.has_failed_repair() && !integrity.is_unrepairable());
    assert!(integrity.on_attempt_ended(ELECTED, report(Remainder::Exhausted)));
    assert!(!integrity.is_unrepairable());
    assert!(!integrity.has_searched(&[], Waiver::None));
}

#[test]
fn accepted_loss_waits_for_the_failure_and_lasts_one_attempt() {
    let mut integrity = with_holes();
    assert!(integrity.on_loss_accepted());
    integrity.on_attempt_started(false);
    assert!(!integrity.is_giving_up());
    integrity.on_attempt_ended(ELECTED, report(Remainder::Exhausted));
    integrity.on_attempt_started(true);
    assert!(!integrity.is_giving_up(), "the store may have the records");
    integrity.on_attempt_abandoned();
    integrity.on_attempt_started(false);
    assert!(integrity.is_giving_up());
    integrity.check(ELECTED);
    integrity.on_attempt_ended(ELECTED, report(Remainder::Retry));
    assert!(!integrity.accepts_loss() && integrity.has_failed_repair());
}

#[test]
fn accepted_loss_does_not_cover_a_later_hole() {
    let mut integrity = unrepairable();
    integrity.on_loss_accepted();
    integrity.on_holes_found();
    integrity.on_attempt_started(false);
    assert!(!integrity.accepts_loss() && !integrity.is_giving_up());
}

#[test]
fn only_replica_fails_after_one_attempt_and_then_waits_for_an_operator() {
    let alone = View {
        is_replicated: false,
        ..ELECTED
    };
    let mut integrity = with_holes();
    assert!(integrity.needs_attempt(alone));
    integrity.on_attempt_started(false);
    assert!(integrity.on_attempt_ended(alone, report(Remainder::Retry)));
    assert!(!integrity.needs_attempt(alone) && integrity.needs_attempt(ELECTED));
    integrity.on_loss_accepted();
    assert!(integrity.needs_attempt(alone));
}

#[test]
fn search_counts_only_for_its_replicas_and_its_leader_epoch() {
    let mut integrity = unrepairable();
    let (a, both) = ([responding(A)], [responding(A), responding(B)]);
    assert!(integrity.has_searched(&a, Waiver::None));
    assert!(!integrity.has_searched(&both, Waiver::None));
    assert!(integrity.has_searched(&both, Waiver::SilentPeers));
    assert!(integrity.has_missed(B) && !integrity.has_missed(A));
    assert_eq!(integrity.divergence(A), Some(Offset(3)));
    integrity.on_attempt_started(false);
    integrity.on_new_epoch();
    assert!(!integrity.has_searched(&a, Waiver::SilentPeers));
    integrity.on_attempt_ended(ELECTED, report(Remainder::Exhausted));
    assert!(!integrity.has_searched(&a, Waiver::SilentPeers));
    assert_eq!(integrity.divergence(A), None);
}

#[test]
fn refusal_protects_the_replica_until_it_accepts_a_leader() {
    let mut integrity = Integrity::default();
    integrity.on_truncation_refused();
    assert!(integrity.is_refusing_truncation());
    integrity.on_new_epoch();
    assert!(!integrity.is_refusing_truncation() && !integrity.may_be_replaced());
    integrity.on_leader_accepted();
    assert!(integrity.may_be_replaced());
}

#[test]
fn removed_log_is_either_reopened_unconfirmed_or_replaced() {
    let mut integrity = unrepairable();
    integrity.on_step(Step::Lead);
    integrity.on_files_removed();
    assert!(integrity.was_removed());
    let mut reopened = integrity.clone();
    reopened.on_remains_reopened();
    assert!(!reopened.was_removed() && !reopened.may_lead());
    integrity.on_replaced();
    assert!(integrity.is_replacement() && !integrity.has_failed_repair());
    integrity.on_log_created();
    assert!(!integrity.is_replacement() && !integrity.was_removed());
}

#[test]
fn replacement_inherits_nothing() {
    let mut integrity = unrepairable();
    integrity.on_step(Step::Lead);
    assert!(integrity.on_loss_accepted());
    integrity.on_attempt_started(false);
    integrity.on_truncation_refused();
    integrity.on_replaced();
    integrity.on_log_created();
    assert_eq!(integrity, Integrity::default());
}

#[test]
#[should_panic(expected = "only an elected replica waits")]
fn check_rejects_a_waiting_follower() {
    let mut integrity = Integrity::default();
    integrity.on_step(Step::WaitForSilent);
    integrity.check(view(Role::InSync, true));
}

#[test]
fn replica_in_doubt_readmits_partners_but_excludes_none() {
    let mut confirmed = Integrity::default();
    confirmed.on_role(view(Role::InSync, false));
    let next = |integrity: &Integrity, old, absent: &[NodeId]| {
        let now = (LeaderEpoch(4), Offset(9));
        let is_absent = |it| absent.contains(&it);
        integrity.partners(ELECTED, old, now, [A, B].into_iter(), is_absent)
    };
    let earlier = |nodes: &[NodeId]| Partners::new(LeaderEpoch(1), Offset(2), nodes.to_vec());
    let current = |nodes: &[NodeId]| Partners::new(LeaderEpoch(4), Offset(9), nodes.to_vec());
    assert_eq!(next(&confirmed, None, &[B]), current(&[A]));
    assert_eq!(next(&confirmed, earlier(&[A]), &[B]), earlier(&[A]));
    assert_eq!(next(&confirmed, earlier(&[A]), &[A, B]), current(&[]));
    assert_eq!(next(&confirmed, earlier(&[A]), &[]), None);
    let in_doubt = Integrity::default();
    assert_eq!(next(&in_doubt, None, &[B]), None);
    assert_eq!(next(&in_doubt, earlier(&[A]), &[A, B]), earlier(&[A]));
    assert_eq!(next(&in_doubt, earlier(&[]), &[B]), earlier(&[A]));
    assert_eq!(next(&in_doubt, earlier(&[A, NodeId(9)]), &[B]), None);
}
