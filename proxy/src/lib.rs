//! The HTTP API: produces and reads records, with the routes of Confluent's REST Proxy.
#![forbid(unsafe_code)]
