//! The pure operators of continuous queries, with their clock and state.
