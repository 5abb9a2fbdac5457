//! Relates a `-stray` directory to its partition, by the digits in its name ([`StrayKind::id`]).
//!
//! Kafka's digits are random. A directory that does not name its topic gets the entire id of its
//! successor. No topic claims either, so neither is ever removed.

use ottla_log::files::{StrayKind, aside_name};
use ottla_machine::Name;
use ottla_metadata::Image;

use super::Partition;

/// The name of a `-stray` directory.
#[derive(Clone, Debug)]
pub(crate) struct StrayName {
    pub name: Name,
    /// The partition's directory name, which may be truncated.
    pub partition: Name,
    id: [u8; 16],
}

impl StrayName {
    pub fn parse(name: Name) -> Option<StrayName> {
        let (partition, id) = name.as_str().strip_suffix("-stray")?.rsplit_once('.')?;
        Some(StrayName {
            partition: Name::new(partition).ok()?,
            id: u128::from_str_radix(id, 16).ok()?.to_be_bytes(),
            name,
        })
    }

    pub fn is(&self, kind: StrayKind) -> bool {
        self.id[8] == kind as u8
    }

    /// Whether it has records of this partition.
    pub fn belongs_to(&self, partition: &Partition) -> bool {
        self.is_of_topic(partition.id.topic_id.0)
            && self.name == aside_name(&partition.dir_name, &self.id, "stray")
    }

    /// Whether the metadata records the deletion of its topic.
    pub fn is_deleted(&self, image: &Image) -> bool {
        let deletion = image.topic_deletion(self.id);
        deletion.is_some_and(|it| self.is_of_topic(it.topic_id.0))
    }

    fn is_of_topic(&self, topic_id: [u8; 16]) -> bool {
        self.id[..8] == topic_id[..8] && self.id != topic_id
    }
}
