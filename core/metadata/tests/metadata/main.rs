//! Tests the replay rules, and compares images and configs with data recorded from Kafka.

mod acls;
mod described;
mod effective_settings;
mod golden;
mod levels;
mod listeners;
mod quotas;
mod replay;
