//! The three nodes, and sets of them.

use std::fmt;

use ottla_machine::NodeId;

/// A node's index.
pub type Node = usize;

/// The replicas, with the preferred leader first.
pub const NODES: [Node; 3] = [0, 1, 2];

pub fn id(node: Node) -> NodeId {
    NodeId(node as i32)
}

pub fn node_of(id: NodeId) -> Node {
    id.0 as Node
}

/// A set of nodes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Nodes(u8);

impl Nodes {
    pub const ALL: Nodes = Nodes(0b111);

    pub fn contains(self, node: Node) -> bool {
        self.0 & 1 << node != 0
    }

    pub fn with(self, node: Node) -> Nodes {
        Nodes(self.0 | 1 << node)
    }

    pub fn without(self, node: Node) -> Nodes {
        Nodes(self.0 & !(1 << node))
    }

    pub fn minus(self, other: Nodes) -> Nodes {
        Nodes(self.0 & !other.0)
    }

    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn overlaps(self, other: Nodes) -> bool {
        self.0 & other.0 != 0
    }

    pub fn filter(self, keeps: impl Fn(Node) -> bool) -> Nodes {
        self.iter().filter(|it| keeps(*it)).collect()
    }

    pub fn iter(self) -> impl Iterator<Item = Node> + Clone {
        NODES.into_iter().filter(move |node| self.contains(*node))
    }

    pub fn subsets(self) -> impl Iterator<Item = Nodes> {
        (0..=self.0).filter(move |it| it & !self.0 == 0).map(Nodes)
    }
}

impl FromIterator<Node> for Nodes {
    fn from_iter<I: IntoIterator<Item = Node>>(nodes: I) -> Nodes {
        nodes.into_iter().fold(Nodes::default(), Nodes::with)
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
