//! Lists the mechanical mutants that a search does not detect.
//!
//! These commands need the build of `sim/mutated`. [`reach`] runs a search without mutants and stores
//! its scripts. [`score`] then runs each mutant with scripts that have reached it, one [`trial`]
//! at a time.

pub mod list;
pub mod reach;
pub mod score;
pub mod trial;
