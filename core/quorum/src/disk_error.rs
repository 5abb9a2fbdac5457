//! Describes failed disk operations for the error messages of startup.

use ottla_log::Loading;
use ottla_machine::{DiskOutput, Fault};

/// The reason why a small file was not loaded.
pub fn of_load(loading: &Loading) -> String {
    match loading {
        Loading::Failed(fault) => fault.to_string(),
        Loading::TooLong(bytes) => format!("the file is too large ({bytes} bytes)"),
        Loading::Pending | Loading::Done(_) => UNEXPECTED.to_owned(),
    }
}

/// The reason why an operation did not produce the expected output.
pub fn of_result(result: &Result<DiskOutput, Fault>) -> String {
    match result {
        Err(fault) => fault.to_string(),
        Ok(_) => UNEXPECTED.to_owned(),
    }
}

const UNEXPECTED: &str = "the driver returned an unexpected result";
