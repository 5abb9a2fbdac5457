//! Lets two brokers lead in turns while they cannot reach each other. Each then has leader epochs
//! that the other lacks, and their disks may be full when they reconnect.
//!
//! Independent faults rarely do this, because a third replica takes over, or the follower catches
//! up between two elections.

use super::cluster::{STARTUP, add_client};
use super::cluster_faults::cut_off;
use crate::draw::Stream;
use crate::script::{Aim, Fault, MS, Nanos, Operation, Place, SECOND, Script};

/// The topics, with their `min.insync.replicas`. Both brokers stay eligible to lead the first one.
/// The second one keeps its leader, unless it allows unclean elections.
const TOPICS: [(u32, &str); 2] = [(96, "2"), (97, "1")];
/// The time from one broker's restart to the other's.
const TURN: Nanos = 2 * SECOND;
/// The time from the loss of their link to the first restart.
const CUT_AHEAD: Nanos = 300 * MS;

/// Adds the turns after the script's other faults, and extends its horizon.
pub(super) fn add(stream: &mut Stream, allows_unclean: bool, script: &mut Script) {
    // The last nodes are brokers, and the first one can reach both.
    let last = script.topology.nodes.len() as i32;
    let pair = *stream.pick(&[[last - 1, last], [last, last - 1]]);
    let (start, turns) = (script.horizon + SECOND, stream.within(4, 5));
    let end = start + turns * TURN;
    let mut inject = |at, node, what| {
        script.add_fault(at, Aim::Node(node), what).down = 100 * MS;
    };
    let cut = cut_off(1 << (pair[1] - 1), end - start + CUT_AHEAD);
    inject(start - CUT_AHEAD, pair[0], cut);
    for turn in 0..turns {
        // The only in-sync replica would wait for its follower.
        let (patience, power) = (500 * MS, false);
        let node = pair[usize::from(turn % 2 == 0)];
        inject(start + turn * TURN, node, Fault::Stop { patience, power });
    }
    if !stream.one_in(4) {
        let lasts = stream.within(TURN, 3 * TURN);
        for node in pair {
            inject(end - MS, node, Fault::DiskFull { lasts });
        }
    }
    for (topic, min_isr) in TOPICS {
        let mut settings = vec![("min.insync.replicas".to_owned(), min_isr.to_owned())];
        if stream.one_in(4) {
            // The high watermark of the first topic stands still, and must hold retention back.
            settings.push(("retention.bytes".into(), "1".into()));
            settings.push(("internal.segment.bytes".into(), "300".into()));
        }
        if allows_unclean {
            settings.push(("unclean.leader.election.enable".into(), "true".into()));
        }
        add_writer(script, topic, settings, pair, (start, end));
        if stream.one_in(4) {
            // The follower is cut off by then, but still in the ISR.
            let (place, back) = (Place::new(topic, 0), None);
            let delete = Operation::DeleteRecords { place, back };
            add_client(script, false, vec![(start - CUT_AHEAD / 2, delete)]);
        }
    }
    script.horizon = end + 3 * TURN;
}

/// Adds a client that puts a topic on the pair of brokers, and writes to it during their turns.
fn add_writer(
    script: &mut Script,
    topic: u32,
    settings: Vec<(String, String)>,
    pair: [i32; 2],
    (start, end): (Nanos, Nanos),
) {
    let place = Place::new(topic, 0);
    let create = Operation::CreateTopic {
        topic,
        partitions: 1,
        replicas: 2,
        settings,
    };
    let replicas = pair.to_vec();
    let reassign = Operation::Reassign { place, replicas };
    let mut ops = vec![
        (STARTUP / 2, create),
        (STARTUP, reassign.clone()),
        (start - SECOND, reassign),
        (start - SECOND / 2, Operation::ElectLeaders),
    ];
    // A leader without its follower may reject `acks=all`.
    let write = Operation::produce(vec![place], 1, 1, 100);
    // The first turn is short, so that the second leader's log grows beyond the first one's.
    let times = (start + TURN / 2..end).step_by(SECOND as usize / 3);
    ops.extend(times.chain([start - SECOND]).map(|at| (at, write.clone())));
    let client = add_client(script, false, ops);
    (client.patience, client.retries) = (SECOND, 2);
}
