//! Describes consumer groups and expires their members.

use std::mem::MaybeUninit;

use crate::broker::{OttlaBroker, ask, with};
use crate::error::OttlaError;
use crate::list::{List, Memory};
use crate::pointers::Text;

/// A list of groups, sorted by id.
pub struct OttlaGroups(List<OttlaGroup>);

/// A group.
#[repr(C)]
pub struct OttlaGroup {
    /// Its id.
    pub id: Text,
    /// Its state, such as `Stable`, `Empty` or `PreparingRebalance`.
    pub state: Text,
    /// Its members.
    pub members: *const OttlaMember,
    /// The number of members.
    pub members_len: usize,
    /// Its committed offsets.
    pub offsets: *const OttlaCommitted,
    /// The number of committed offsets.
    pub offsets_len: usize,
}

/// A group member. This struct never grows.
#[repr(C)]
pub struct OttlaMember {
    /// The id that the broker gave it.
    pub id: Text,
    /// Its `client.id`.
    pub client_id: Text,
    /// Its `group.instance.id`, or NULL.
    pub instance_id: Text,
    /// Its assigned partitions.
    pub partitions: *const OttlaAssigned,
    /// The number of assigned partitions.
    pub partitions_len: usize,
}

/// An assigned partition. This struct never grows.
#[repr(C)]
pub struct OttlaAssigned {
    /// The topic.
    pub topic: Text,
    /// The partition.
    pub partition: i32,
}

/// A committed offset. This struct never grows.
#[repr(C)]
pub struct OttlaCommitted {
    /// The topic.
    pub topic: Text,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The log end offset minus `offset`. Transaction markers count.
    pub lag: i64,
    /// The metadata of the commit.
    pub metadata: Text,
}

/// Lists all groups with their members, offsets and lag.
///
/// `groups`: output. Free it with `ottla_groups_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_groups(
    broker: Option<&OttlaBroker>,
    groups: Option<&mut MaybeUninit<Option<Box<OttlaGroups>>>>,
) -> Option<Box<OttlaError>> {
    ask(
        broker,
        groups,
        "the output pointer for the groups",
        |broker| Ok(OttlaGroups(List::new(broker.groups()?, group))),
    )
}

fn group(group: ottla::Group, memory: &mut Memory) -> OttlaGroup {
    let members = group.members.iter().map(|it| member(it, memory));
    let members: Vec<OttlaMember> = members.collect();
    let offsets = group.offsets.iter().map(|it| OttlaCommitted {
        topic: memory.text(&it.topic),
        partition: it.partition,
        offset: it.offset,
        lag: it.lag,
        metadata: memory.text(&it.metadata),
    });
    let offsets: Vec<OttlaCommitted> = offsets.collect();
    OttlaGroup {
        id: memory.text(&group.id),
        state: memory.text(&group.state),
        members_len: members.len(),
        members: memory.array(members),
        offsets_len: offsets.len(),
        offsets: memory.array(offsets),
    }
}

fn member(member: &ottla::Member, memory: &mut Memory) -> OttlaMember {
    let partitions = member.partitions.iter();
    let partitions = partitions.map(|(topic, partition)| OttlaAssigned {
        topic: memory.text(topic),
        partition: *partition,
    });
    let partitions: Vec<OttlaAssigned> = partitions.collect();
    let instance_id = member.instance_id.as_deref();
    OttlaMember {
        id: memory.text(&member.id),
        client_id: memory.text(&member.client_id),
        instance_id: instance_id.map_or(Text::null(), |id| memory.text(id)),
        partitions_len: partitions.len(),
        partitions: memory.array(partitions),
    }
}

/// Returns the group at an index, or NULL past the end. The list owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_groups_at(groups: Option<&OttlaGroups>, index: usize) -> *const OttlaGroup {
    List::at(groups.map(|groups| &groups.0), index)
}

/// Frees a list of groups. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_groups_free(groups: Option<Box<OttlaGroups>>) {
    drop(groups);
}

/// Removes the members with this `client.id` from a group, as if their sessions had timed out.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_expire_member(
    broker: Option<&OttlaBroker>,
    group: Text,
    client_id: Text,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        let (group, client_id) = (group.read("the group")?, client_id.read("the client id")?);
        Ok(broker.expire_member(group, client_id)?)
    })
}
