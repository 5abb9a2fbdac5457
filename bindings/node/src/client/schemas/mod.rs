//! The native half of `node/client/schemas.js`.
//!
//! Encoding and decoding use cached schemas and run on the JavaScript thread. Each request to the
//! registry runs on a thread of its own, so that a slow registry cannot fill the libuv pool.

pub mod deserializer;
pub mod registry;
mod request;
pub mod serializer;
mod tagged;
