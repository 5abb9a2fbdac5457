//! Checks the invariants of the controller's metadata, for tests and the simulator. A manually
//! repaired Kafka directory may violate them; this controller never does.

use ottla_metadata::{Image, Partition};

use crate::features::ELR_VERSION;
use crate::placement::is_active;

/// Checks the invariants of one image.
pub fn check(image: &Image) {
    image.check();
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            check_partition(image, &format!("{}-{index}", topic.name), partition);
        }
    }
}

fn check_partition(image: &Image, name: &str, it: &Partition) {
    let in_replicas = |list: &[_]| list.iter().all(|node| it.replicas.contains(node));
    assert!(
        in_replicas(&it.isr),
        "the ISR of {name} contains a broker that is not a replica"
    );
    assert!(
        in_replicas(&it.elr),
        "the ELR of {name} contains a broker that is not a replica"
    );
    let apart = it.elr.iter().all(|node| !it.isr.contains(node));
    assert!(apart, "{name} has a replica in both ISR and ELR");
    // A leader in controlled shutdown keeps leading while it is the only in-sync replica.
    let leads_on = |node| {
        let broker = image.broker(node);
        it.isr == [node] && it.leader == node && broker.is_some_and(|broker| !broker.fenced)
    };
    let may_lead = |node| is_active(image, node) || leads_on(node);
    let in_sync = it.isr.iter().all(|node| may_lead(*node));
    // Without ELR the last replica stays in the ISR, because no other may lead.
    let is_last_replica = image.feature(ELR_VERSION) == 0 && it.isr.len() == 1 && !it.has_leader();
    assert!(
        in_sync || is_last_replica,
        "{name} has a fenced broker in its ISR"
    );
    if it.has_leader() {
        assert!(
            it.isr.contains(&it.leader),
            "the leader of {name} is not in the ISR"
        );
        assert!(
            may_lead(it.leader),
            "the leader of {name} is not an active broker"
        );
    }
}

/// Checks the invariants between an image and a later one.
pub fn check_step(before: &Image, after: &Image) {
    assert!(
        after.next_producer_id() >= before.next_producer_id(),
        "the next producer id decreased"
    );
    for topic in before.topics() {
        for (index, was) in topic.partitions.iter().enumerate() {
            let Some(is) = after.partition(topic.id, index as i32) else {
                continue;
            };
            let name = &topic.name;
            assert!(
                is.leader_epoch >= was.leader_epoch,
                "the leader epoch of {name}-{index} decreased"
            );
            assert!(
                is.partition_epoch >= was.partition_epoch,
                "the partition epoch of {name}-{index} decreased"
            );
            let same_term = is.leader_epoch == was.leader_epoch;
            assert!(
                !same_term || is.leader == was.leader,
                "{name}-{index} has two leaders in one epoch"
            );
            let unchanged = is.partition_epoch == was.partition_epoch;
            assert!(
                !unchanged || is == was,
                "{name}-{index} changed without a new partition epoch"
            );
        }
    }
}
