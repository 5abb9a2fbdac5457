//! The native half of `Producer`, `Consumer`, `ShareConsumer` and `Admin`. `node/client/` is the
//! other half.
//!
//! All methods run on the JavaScript thread and return immediately. A call that has to wait returns
//! a [`task::Task`], which JavaScript polls whenever the client's [`wakeup::Wakeup`] calls it.

pub mod admin;
pub mod consumer;
mod fetched;
mod handle;
pub mod outbox;
pub mod processor;
mod producer;
pub mod schemas;
pub mod share_consumer;
mod staged;
pub mod task;
pub mod wakeup;
