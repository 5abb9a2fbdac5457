//! Tests of the security settings.
