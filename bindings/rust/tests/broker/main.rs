//! The broker that a program holds, from outside: by its methods, and as clients meet it.

mod client;
mod cluster;
mod faults;
mod fixtures;
mod groups;
mod life;
mod scenarios;
mod topics;
