//! The state of operators: entries in memory, the indexes that find them, and their changes since
//! the last checkpoint. No result depends on the order of a hash table.

mod index;
mod slab;
mod timeline;
mod timers;
mod writer;

pub(crate) use index::{Index, Key, Map};
pub(crate) use slab::{Size, Slab, Slot};
pub(crate) use timeline::Timeline;
pub(crate) use timers::Timers;
pub(crate) use writer::{FIRST_SLAB, HEADER, PARTITION, Writer};
