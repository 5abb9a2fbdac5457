//! The macros with which oracles report a [`Violation`](super::Violation).

/// A failed verdict with a formatted message. The violation carries the `NAME` of the calling
/// module, unless another name precedes the message.
macro_rules! fired {
    ($format:literal $($arguments:tt)*) => {
        $crate::oracle::fired(NAME, format!($format $($arguments)*))
    };
    ($oracle:path, $($message:tt)+) => {
        $crate::oracle::fired($oracle, format!($($message)+))
    };
}

/// A verdict that fails, as with [`fired!`], unless the condition is true.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        match $condition {
            true => Ok(()),
            false => $crate::oracle::fired!($($message)+),
        }
    };
}

pub(crate) use {fired, require};
