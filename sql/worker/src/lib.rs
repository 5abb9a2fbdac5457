//! Runs persistent queries exactly once, and serves statements over HTTP.
