//! Tests of the crate through its public API.

mod cases;
mod catalog;
mod limits;
mod script;
mod service;
mod shape;
mod user_functions;
mod variables;
