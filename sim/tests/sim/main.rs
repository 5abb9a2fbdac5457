//! Tests that run complete simulations.

mod scripts;
mod seeds;
