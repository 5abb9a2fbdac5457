//! Directed tests of one node in a quorum of three. The simulator's `quorum` profile runs complete
//! quorums under random faults.

mod corruption;
mod empty_disks;
mod listeners;
mod lost_leader;
mod requests;
mod trio;
mod voter;
