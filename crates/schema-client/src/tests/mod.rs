//! Tests the client against scripted servers.

mod requests;
mod serializers;
mod server;
