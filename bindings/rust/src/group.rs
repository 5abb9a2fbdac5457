//! The description of a group.

use std::collections::BTreeSet;

/// The state of an unknown group.
pub(crate) const DEAD: &str = "Dead";

/// A group of any protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its id.
    pub id: String,
    /// Its state, such as `Stable`, `Empty` or `PreparingRebalance`.
    pub state: String,
    /// Its members.
    pub members: Vec<Member>,
    /// Its committed offsets. For a share group, the offsets of its first unfinished records.
    pub offsets: Vec<Committed>,
}

impl Group {
    pub(crate) fn dead(id: &str) -> Group {
        Group {
            id: id.to_owned(),
            state: DEAD.to_owned(),
            members: Vec::new(),
            offsets: Vec::new(),
        }
    }

    pub(crate) fn exists(&self) -> bool {
        self.state != DEAD
    }

    /// The topics of which a member has a partition.
    pub(crate) fn assigned_topics(&self) -> BTreeSet<&str> {
        let assigned = self.members.iter().flat_map(|member| &member.partitions);
        assigned.map(|(topic, _)| &**topic).collect()
    }

    /// The topics that are assigned or have committed offsets.
    pub(crate) fn topics(&self) -> BTreeSet<&str> {
        let mut topics = self.assigned_topics();
        topics.extend(self.offsets.iter().map(|committed| &*committed.topic));
        topics
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The id that the broker gave it.
    pub id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Its `group.instance.id`.
    pub instance_id: Option<String>,
    /// Its assigned topics and partitions. In a streams group, the inputs of its active tasks.
    pub partitions: Vec<(String, i32)>,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The log end offset minus `offset`. Transaction markers count. For a share group, the number
    /// of unfinished records.
    pub lag: i64,
    /// The metadata of the commit.
    pub metadata: String,
}

/// The protocol of a group, which determines the requests that describe and change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
    Share,
    Streams,
}
