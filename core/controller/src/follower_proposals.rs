//! AlterPartition from a follower that cannot store records or cannot reach its leader. Kafka
//! rejects these requests, and waits for `replica.lag.time.max.ms`.
//!
//! | proposed ISR | condition | effect |
//! |---|---|---|
//! | the current one without the follower | it keeps the minimum size | the follower leaves |
//! | only the follower | the ISR is too small without it, and it has all committed records | it replaces the leader, which leaves the ISR |
//!
//! - Live leader: both need a recent heartbeat of the leader. If it is dead, fencing it keeps all
//!   followers in the ISR.
//! - Safety: both changes are those of fencing, for one partition.

use ottla_machine::NodeId;
use ottla_metadata::{Image, Partition, Topic};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::PartitionChangeRecord;

use crate::election::{ElectionRules, change};
use crate::membership::{is_online, rules};
use crate::reassignment::without;
use crate::soft::ControllerSoftState;
use crate::view::DecisionContext;
use crate::{IsrChange, limits};

/// Returns the change. The partition exists, and the request has its leader epoch.
pub(crate) fn decide(
    image: &Image,
    soft: &mut ControllerSoftState,
    ctx: &DecisionContext<'_>,
    topic: &Topic,
    follower: NodeId,
    requested: &IsrChange,
) -> Result<PartitionChangeRecord, ErrorCode> {
    let partition: &Partition = &topic.partitions[requested.index as usize];
    if requested.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let leader = partition.leader;
    let members: Vec<NodeId> = requested.isr.iter().map(|(node, _)| *node).collect();
    let others = without(&partition.isr, &[follower]);
    let is_in_sync = partition.isr.contains(&follower);
    let is_eligible = partition.elr.contains(&follower) && partition.isr == [leader];
    let leaves = is_in_sync && members == others;
    let takes_over = (is_in_sync || is_eligible) && members == [follower];
    if !partition.has_leader() || !(leaves || takes_over) {
        return Err(ErrorCode::InvalidRequest);
    }
    let rules = rules(image, ctx, topic);
    let is_needed = others.len() < rules.min_isr.min(partition.replication_factor());
    let heartbeat = soft.heartbeats.get(&leader);
    let is_leader_alive = ctx.is_own(leader)
        || heartbeat.is_some_and(|at| ctx.now.mono < at.after_ms(limits::LIVE_LEADER_MS));
    let may_lead = is_online(image, partition, follower);
    if !is_leader_alive || takes_over != is_needed || takes_over && !may_lead {
        return Err(ErrorCode::OperationNotAttempted);
    }
    let (successor, isr) = if takes_over {
        let epoch = image.broker(leader).map_or(-1, |it| it.epoch);
        soft.demotions.on_replaced(ctx.now.mono, leader, epoch);
        (follower, without(&partition.isr, &[leader]))
    } else {
        (leader, others)
    };
    let rules = ElectionRules {
        may_lead: &|node| node == successor,
        unclean: false,
        ..rules
    };
    let record = change(partition, &isr, &rules);
    // A reassignment may complete with this change, and remove the successor.
    let record = record.filter(|it| it.leader != Partition::NO_LEADER.0);
    Ok(PartitionChangeRecord {
        topic_id: topic.id,
        partition_id: requested.index,
        ..record.ok_or(ErrorCode::OperationNotAttempted)?
    })
}
