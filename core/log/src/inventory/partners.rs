//! After a crash, a bad last batch may be a torn write or a corrupt record that a silent replica
//! still has. Metadata cannot tell: a replica outside the ISR may have left it only during that
//! crash, and may have kept fetching. While a replica's broker is down, the others therefore store
//! with which nodes they still exchange records.
//!
//! Invariants:
//! - A replica sends records to a node, or fetches them from it, only if every stored inventory
//!   lists that node as a partner, or lists no partners at all.

use ottla_machine::{LeaderEpoch, NodeId, Offset};

use crate::limits::PARTNERS;

const NO_NODE: NodeId = NodeId(-1);

/// The only nodes with which a replica has exchanged the records from some leader epoch and offset
/// on. It may have shared a record of an earlier epoch, lost it in a crash, and fetched it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Partners {
    epoch: LeaderEpoch,
    start: Offset,
    /// In ascending order, with the unused places first.
    nodes: [NodeId; PARTNERS],
}

impl Partners {
    /// Returns `None` for too many nodes. Any replica may then have any record.
    pub fn new(
        epoch: LeaderEpoch,
        start: Offset,
        partners: impl IntoIterator<Item = NodeId>,
    ) -> Option<Partners> {
        let mut nodes = [NO_NODE; PARTNERS];
        for (at, node) in partners.into_iter().enumerate() {
            *nodes.get_mut(at)? = node;
        }
        nodes.sort_unstable();
        Some(Partners {
            epoch,
            start,
            nodes,
        })
    }

    /// Other nodes may have the records of earlier leader epochs too.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The offset below which other nodes may have records too.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The nodes, in ascending order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.into_iter().filter(|it| *it != NO_NODE)
    }

    /// Whether a replica that has stored these partners may exchange records with `node`.
    pub fn admit(stored: Option<Partners>, node: NodeId) -> bool {
        stored.is_none_or(|it| it.nodes.contains(&node))
    }

    /// The nodes that two versions of an inventory both admit.
    pub fn common(a: Option<Partners>, b: Option<Partners>) -> Option<Partners> {
        let (Some(first), Some(second)) = (a, b) else {
            return a.or(b);
        };
        let nodes = first.nodes().filter(|it| Partners::admit(b, *it));
        Partners::new(
            first.epoch.min(second.epoch),
            first.start.min(second.start),
            nodes,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partners(nodes: impl IntoIterator<Item = i32>) -> Option<Partners> {
        Partners::new(LeaderEpoch(1), Offset(5), nodes.into_iter().map(NodeId))
    }

    #[test]
    fn node_is_admitted_only_if_all_versions_admit_it() {
        assert_eq!(Partners::common(None, None), None);
        assert_eq!(Partners::common(None, partners([2])), partners([2]));
        let common = Partners::common(partners([3, 0]), partners([0, 2]));
        assert_eq!(common, partners([0]));
        assert!(Partners::admit(common, NodeId(0)) && !Partners::admit(common, NodeId(2)));
        assert!(Partners::admit(None, NodeId(2)) && !Partners::admit(partners([]), NodeId(2)));
    }

    #[test]
    fn too_many_nodes_exclude_none() {
        assert!(partners(0..PARTNERS as i32).is_some());
        assert_eq!(partners(0..=PARTNERS as i32), None);
    }
}
