//! One node's clock among witnesses whose clocks the test sets.

use ottla_machine::Effects;

use super::*;
use crate::Broker;

const DAY: i64 = 86_400_000;
const START: i64 = 1_700_000_000_000;

/// The behavior of a witness.
#[derive(Clone, Copy)]
enum Peer {
    /// Its clock is this many milliseconds ahead.
    Off(i64),
    Down,
    Kafka,
}

const RIGHT: Peer = Peer::Off(0);

struct Node {
    clock: WallClock,
    peers: Vec<Peer>,
    /// How far the system clock is ahead, in milliseconds.
    error_ms: i64,
    passed_ms: i64,
    fx: Effects<Broker>,
}

impl Node {
    fn start(error_ms: i64, peers: &[Peer]) -> Node {
        let witness = |node| Witness {
            node: NodeId(node),
            at: Endpoint {
                host: "localhost".into(),
                port: 9093,
            },
            listener: Destination::Controller,
        };
        let mut clock = WallClock::default();
        clock.set_witnesses((0..peers.len() as i32).map(witness).collect());
        Node {
            clock,
            peers: peers.to_vec(),
            error_ms,
            passed_ms: 0,
            fx: Effects::new(),
        }
    }

    fn true_time(&self) -> i64 {
        START + self.passed_ms
    }

    fn read(&mut self) -> Now {
        let mono = Time::ZERO.after_ms(self.passed_ms);
        let system = Now::new(mono, WallMs(self.true_time() + self.error_ms));
        self.clock.read(system, true, &mut self.fx)
    }

    /// Lets time pass, and the witnesses respond.
    fn pass(&mut self, ms: i64) -> Now {
        self.read();
        self.passed_ms += ms;
        let mono = self.read().mono;
        while let Some(query) = self.clock.next_query(mono) {
            let reading = match self.peers[query.witness.node.0 as usize] {
                Peer::Off(ms) => ClockReading::Time(WallMs(self.true_time() + ms)),
                Peer::Down => ClockReading::Failed,
                Peer::Kafka => ClockReading::Unsupported,
            };
            self.clock.on_reading(mono, &query, reading);
            self.read();
        }
        self.read()
    }

    /// Checks that nothing looks older than it is, now or later.
    fn assert_safe(&mut self) {
        let now = self.read();
        assert!(now.age_ms(self.true_time()) <= 0, "{now:?}");
        if now.doubt != Doubt::Unverified {
            assert!(now.timestamp() >= self.true_time(), "{now:?}");
        }
    }

    fn assert_exact(&mut self) {
        let now = self.read();
        assert_eq!((now.wall.0, now.doubt), (self.true_time(), Doubt::None));
    }
}

#[test]
fn wrong_clock_is_outvoted_from_the_start_and_after_a_step() {
    for error_ms in [30 * DAY, -30 * DAY] {
        let mut node = Node::start(error_ms, &[RIGHT, RIGHT]);
        node.assert_safe();
        node.pass(1);
        node.assert_exact();
        assert_eq!(node.clock.status, Status::Corrected);
        for next_ms in [0, -error_ms, error_ms, 0] {
            node.error_ms = next_ms;
            node.assert_safe();
            node.pass(1);
            node.assert_exact();
        }
        assert_eq!(node.clock.status, Status::Trusted);
    }
}

#[test]
fn wrong_minority_of_witnesses_changes_nothing() {
    let wrong = Peer::Off(30 * DAY);
    for peers in [&[wrong, RIGHT][..], &[wrong, wrong, RIGHT, RIGHT]] {
        let mut node = Node::start(0, peers);
        node.pass(1);
        node.assert_exact();
    }
}

#[test]
fn corrected_time_outlasts_its_witnesses() {
    let mut node = Node::start(30 * DAY, &[RIGHT, RIGHT]);
    node.pass(2 * DAY);
    node.peers = vec![Peer::Down; 2];
    node.pass(5_000);
    node.pass(2 * DAY);
    node.assert_exact();
}

#[test]
fn step_of_all_clocks_is_accepted_immediately() {
    let mut node = Node::start(-DAY, &[Peer::Off(-DAY); 2]);
    node.pass(1);
    node.error_ms = 0;
    node.peers = vec![RIGHT; 2];
    node.pass(1);
    node.assert_exact();
}

#[test]
fn two_clocks_that_never_agreed_are_both_doubted() {
    for (own_ms, other_ms) in [(DAY, 0), (-DAY, 0), (0, DAY), (0, -DAY)] {
        for down in [&[][..], &[Peer::Down]] {
            let mut node = Node::start(own_ms, &[&[Peer::Off(other_ms)], down].concat());
            node.pass(1);
            node.pass(3 * DAY);
            node.assert_safe();
            assert_eq!(node.clock.status, Status::InDoubt);
        }
    }
}

#[test]
fn monotonic_clock_decides_between_two_clocks_that_agreed() {
    for (own_ms, other_ms) in [(DAY, 0), (-DAY, 0), (0, DAY), (0, -DAY)] {
        let mut node = Node::start(0, &[RIGHT]);
        node.pass(1);
        node.error_ms = own_ms;
        node.peers = vec![Peer::Off(other_ms)];
        node.pass(5_000);
        node.assert_exact();
    }
}

#[test]
fn nothing_expires_for_a_day_if_no_witness_responds() {
    let mut node = Node::start(0, &[Peer::Down]);
    assert!(node.pass(DAY - 1).age_ms(0) < 0);
    assert_eq!(node.clock.status, Status::InDoubt);
    node.pass(1);
    node.assert_exact();
}

#[test]
fn single_node_discounts_a_step_for_a_day() {
    for peers in [&[][..], &[Peer::Kafka, Peer::Down]] {
        for error_ms in [30 * DAY, -30 * DAY] {
            let mut node = Node::start(0, peers);
            node.pass(1);
            node.assert_exact();
            node.error_ms = error_ms;
            node.pass(DAY - 1);
            node.assert_safe();
            assert_eq!(node.clock.status, Status::InDoubt);
            let now = node.pass(1);
            assert_eq!(now.doubt, Doubt::None);
            assert_eq!(now.wall.0, node.true_time() + error_ms);
        }
    }
}

#[test]
fn data_keeps_aging_across_a_suspend() {
    let mut node = Node::start(0, &[]);
    let before = node.pass(1).timestamp();
    node.error_ms = 8 * 3_600_000;
    let after = node.read().timestamp();
    let now = node.pass(60_000);
    assert_eq!((now.age_ms(before), now.age_ms(after)), (60_000, 60_000));
    assert_eq!(node.clock.deadline(), None);
}

#[test]
fn deliberate_shift_is_never_doubted() {
    let mut node = Node::start(0, &[Peer::Down]);
    node.clock.shift(8 * DAY);
    assert_eq!(node.pass(0).age_ms(START), 8 * DAY);
    node.clock.shift(0);
    assert_eq!(node.pass(0).wall, WallMs(START));
}

impl Node {
    /// Stops the node, and starts it again after `down_ms`.
    fn restart(&mut self, down_ms: i64) -> Now {
        let (ran_at, gap) = self.clock.downtime.state().expect("the node has run");
        // A new process has a new monotonic clock, so the time that has passed becomes an offset.
        let offset_ms = self.error_ms + self.passed_ms + down_ms;
        let peers = vec![Peer::Off(offset_ms); self.peers.len()];
        *self = Node::start(offset_ms, &peers);
        self.clock.downtime.resume(Now::default(), ran_at, gap);
        self.pass(1)
    }

    fn has_warned_of_gap(&self) -> bool {
        format!("{:?}", self.fx.list()).contains("holding back deletions by age")
    }
}

const HOUR: i64 = DAY / 24;

#[test]
fn long_gap_counts_as_age_only_a_day_later() {
    for peers in [&[][..], &[RIGHT, RIGHT]] {
        let mut node = Node::start(0, peers);
        let stored = node.pass(1).timestamp();
        let now = node.restart(8 * DAY);
        assert_eq!(now.age_ms(stored), 1 - HOUR);
        assert_eq!(now.without_gap().age_ms(stored), 8 * DAY + 1);
        assert!(node.has_warned_of_gap() && node.clock.downtime.is_holding());
        let new = now.timestamp();
        let now = node.pass(DAY - 2);
        assert_eq!(now.age_ms(stored), DAY - HOUR - 1);
        assert_eq!(now.age_ms(new), DAY - 2);
        assert_eq!(node.pass(1).age_ms(stored), 9 * DAY);
        assert!(!node.clock.downtime.is_holding());
    }
}

#[test]
fn short_gap_counts_at_once() {
    let mut node = Node::start(0, &[]);
    let stored = node.pass(1).timestamp();
    assert_eq!(node.restart(DAY).age_ms(stored), DAY + 1);
    assert!(!node.has_warned_of_gap());
}

#[test]
fn restart_neither_ends_nor_extends_a_hold() {
    let mut node = Node::start(0, &[]);
    let stored = node.pass(1).timestamp();
    node.restart(8 * DAY);
    assert!(node.restart(13 * HOUR).age_ms(stored) < 13 * HOUR);
    assert!(node.has_warned_of_gap());
    assert!(node.restart(13 * HOUR).age_ms(stored) > 9 * DAY);
}

#[test]
fn node_that_runs_briefly_deletes_one_run_later() {
    let mut node = Node::start(0, &[]);
    let first = node.pass(1).timestamp();
    let second = node.restart(8 * DAY).timestamp();
    let now = node.restart(8 * DAY);
    assert!(now.age_ms(first) > 7 * DAY && now.age_ms(second) < 0);
}

#[test]
fn corrected_clock_shortens_its_gap() {
    let mut node = Node::start(0, &[]);
    let stored = node.pass(1).timestamp();
    assert!(node.restart(365 * DAY).age_ms(stored) < 0);
    assert!(node.restart(-HOUR).age_ms(stored) < 0);
    let now = node.restart(2 * HOUR - 365 * DAY);
    assert_eq!((now.age_ms(stored), now.gap), (HOUR + 3, Gap::NONE));
}

#[test]
fn cluster_that_wakes_after_a_week_holds_back_deletions() {
    let mut node = Node::start(0, &[RIGHT, RIGHT]);
    let stored = node.pass(1).timestamp();
    node.error_ms = 8 * DAY;
    node.peers = vec![Peer::Off(8 * DAY); 2];
    let now = node.pass(1);
    assert_eq!(now.doubt, Doubt::None);
    assert!(now.age_ms(stored) < 0 && node.has_warned_of_gap());
}

#[test]
fn outvoted_clock_leaves_no_gap() {
    let mut node = Node::start(0, &[RIGHT, RIGHT]);
    for error_ms in [0, -30 * DAY, 0, 30 * DAY, 0] {
        node.error_ms = error_ms;
        assert_eq!(node.pass(1).gap, Gap::NONE);
    }
    assert!(!node.has_warned_of_gap());
}

#[test]
fn deliberate_shift_overrides_a_hold() {
    let mut node = Node::start(0, &[]);
    let stored = node.pass(1).timestamp();
    node.restart(2 * DAY);
    node.clock.shift(6 * DAY);
    assert!(node.pass(0).age_ms(stored) > 8 * DAY);
    node.clock.shift(0);
    assert!(node.pass(0).age_ms(stored) < 0);
}
