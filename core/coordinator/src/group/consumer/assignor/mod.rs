//! The server-side assignors of consumer groups. Each is a pure function from subscriptions and the
//! previous target assignment to the next one.
//!
//! Topics, subscriptions and members are indexes here, so that no inner loop compares names.
//!
//! - Complete: every partition of a subscribed topic goes to exactly one of its subscribers.

mod input;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

pub(super) use input::{Input, InputMember, Partition};

/// The partitions of each member, in the order of [`Input::members`].
pub(super) fn assign(assignor: &str, input: &Input) -> Vec<Vec<Partition>> {
    match assignor {
        "range" => range::assign(input),
        _ => uniform::assign(input),
    }
}
