//! Tells users of the quick build that it is slow.

/// The notice of a build with the dev profile, in which this crate has debug assertions.
pub(crate) const NOTICE: Option<&str> = match cfg!(debug_assertions) {
    true => Some(
        "this build is not optimized; for production and benchmarks, install it without --debug",
    ),
    false => None,
};
