//! Generates corruption in a cluster, often when the other replicas are behind or away.

use super::cluster::{Focus, STARTUP};
use super::{Profile, rereader};
use crate::draw::{Domain, Draw, Stream};
use crate::script::{Aim, Fault, MS, Nanos, SECOND, Script, TimedFault, Trigger};

/// A script of another profile in which corruption replaces the other losses.
pub(super) fn script(seed: u64) -> Script {
    let mut stream = Draw::new(seed).stream(Domain::Script, 80);
    let profile = match stream.one_in(5) {
        true => Profile::Tiered,
        false => Profile::Cluster,
    };
    let mut script = loop {
        let script = super::script(stream.bits(), profile);
        if can_repair(&script) && script.topology.brokers().count() > 2 {
            break script;
        }
    };
    script.seed = seed;
    script.faults.retain(|it| {
        !matches!(
            it.what,
            Fault::Wipe
                | Fault::Unmount { .. }
                | Fault::Restore
                | Fault::LoseReplica { .. }
                | Fault::CorruptMetadata { .. }
                | Fault::Unregister
        )
    });
    add_to_replicas(&mut stream, 10, &mut script);
    if stream.one_in(4) {
        script
            .settings
            .insert("log.verify.on.fetch".into(), "true".into());
    }
    if !stream.one_in(4) {
        // Most cluster seeds never roll, and recovery itself checks the active segment.
        let roll_ms = stream.size(500, 2_000).to_string();
        script.settings.insert("log.roll.ms".into(), roll_ms);
    }
    rereader::add_steady(&mut script);
    script.faults.retain(|fault| fault.at < script.horizon);
    script.faults.sort_by_key(|fault| fault.at);
    script
}

fn can_repair(script: &Script) -> bool {
    !script.is_lossy() && !script.topology.exceeds_tolerance
}

pub(super) fn add(stream: &mut Stream, focus: Focus, script: &mut Script) {
    if !can_repair(script) {
        return;
    }
    if stream.one_in(if focus == Focus::Metadata { 2 } else { 6 }) {
        for _ in 0..stream.size(1, 6) {
            let (place, running) = (stream.bits(), stream.one_in(4));
            let corruption = Fault::CorruptMetadata { place, running };
            match focus == Focus::Metadata && stream.one_in(3) {
                true => after_commit(stream, script, corruption),
                false => _ = episode(stream, script, corruption, Aim::Controller, Aim::Standby),
            }
        }
    }
    if focus != Focus::Metadata && stream.one_in(3) {
        add_to_replicas(stream, 4, script);
    }
}

/// Corrupts a voter before `quorum-state` has its high watermark, so only its promise shows a loss.
fn after_commit(stream: &mut Stream, script: &mut Script, corruption: Fault) {
    script.faults.push(TimedFault {
        after: Some((Trigger::MetadataCommit, 0)),
        aim: Aim::Standby(stream.below(1_000) as u32),
        ..TimedFault::new(stream.within(STARTUP, script.horizon), corruption)
    });
}

fn add_to_replicas(stream: &mut Stream, most: u64, script: &mut Script) {
    for _ in 0..stream.within(most / 2, most) {
        let (place, running) = (stream.bits(), stream.one_in(4));
        let corruption = Fault::CorruptReplica { place, running };
        let leader = Aim::Leader(stream.below(1_000) as u32);
        let at = episode(stream, script, corruption, leader, Aim::Follower);
        if stream.one_in(2) {
            add_to_other_nodes(stream, at, script);
        }
    }
}

/// Corrupts more replicas before the first one can be repaired. Some return long after it.
fn add_to_other_nodes(stream: &mut Stream, at: Nanos, script: &mut Script) {
    let nodes = script.topology.nodes.len() as u64;
    for delay in 1..=stream.within(1, 3) {
        let (place, running) = (stream.bits(), stream.one_in(4));
        script.faults.push(TimedFault {
            aim: Aim::Node(stream.within(1, nodes) as i32),
            down: stream.size(10 * MS, 20 * SECOND),
            ..TimedFault::new(at + delay, Fault::CorruptReplica { place, running })
        });
    }
}

/// Adds one corruption, and the faults around it. Returns the time of the corruption.
fn episode(
    stream: &mut Stream,
    script: &mut Script,
    corruption: Fault,
    leader: Aim,
    follower: fn(u32) -> Aim,
) -> Nanos {
    let at = stream.within(STARTUP, script.horizon);
    let nodes = script.topology.nodes.len() as u64;
    let node = Aim::Node(stream.within(1, nodes) as i32);
    let mut corrupted_at = at;
    let mut add = |at, aim, down, what| {
        if matches!(what, Fault::CorruptReplica { .. }) {
            corrupted_at = at;
        }
        script.faults.push(TimedFault {
            aim,
            down,
            ..TimedFault::new(at, what)
        });
    };
    let soon = stream.size(10 * MS, SECOND);
    let late = stream.within(2 * SECOND, 5 * SECOND);
    match stream.below(5) {
        0 => add(at, leader, soon, corruption),
        1 => add(at, node, soon, corruption),
        2 => {
            add(at, Aim::All, 0, Fault::PowerCut { effects: None });
            add(at + 1, node, soon, corruption);
        }
        3 => {
            let (patience, power) = (30 * SECOND, false);
            add(at, node, late, Fault::Stop { patience, power });
            add(at + late - MS, node, soon, corruption);
        }
        _ => {
            // The corrupt replica meets a stale one, while the leader is away.
            let nth = stream.below(1_000) as u32;
            let kill = Fault::Kill { effects: None };
            add(at, follower(nth), late, kill.clone());
            add(at + late - 2 * MS, follower(nth + 1), soon, corruption);
            add(at + late - MS, leader, late, kill);
        }
    }
    corrupted_at
}
