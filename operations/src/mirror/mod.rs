//! Copies topics and group offsets from one cluster to another. `docs/mirror.md` is the manual.
//!
//! Each transaction on the target writes records together with the mirror's progress. After any
//! failure, the mirror discards its memory, fences its old producer and loads that progress again,
//! so it never needs to know whether a commit succeeded.

mod clusters;
mod failure;
mod groups;
mod offset_map;
mod options;
mod resume;
mod run;
mod session;
mod state;
mod topics;
mod verify;

pub use failure::Failure;
pub use groups::{GroupReport, GroupStatus};
pub use options::{Event, Options, Pattern};
pub use run::{Cutover, Mirror};
pub use topics::{Action, TopicPlan};
