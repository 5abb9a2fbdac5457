//! The security settings, authorization and the audit log. `front::authentication` runs the logins.

pub(crate) mod authorization;
pub(crate) mod security_config;
