//! Bounds the work on one value.
//!
//! Names, nulls, empty records and defaults take no input, so a few bytes can describe a value of
//! any size. The unit is a byte of memory, or a step that takes about as long as filling one.

use crate::error::Error;
use crate::limits::VALUE_DEPTH;
use crate::path::Path;

/// The budget of any value.
const BASE: usize = 32 << 20;
/// The additional budget for each byte of input.
const PER_BYTE: usize = 256;
/// The cost of one value, apart from its text. It is about the size of an object's member.
pub const VALUE_COST: usize = 64;

/// The work that is left. After one failure, every call fails.
#[derive(Debug)]
pub struct Budget {
    left: Option<usize>,
    total: usize,
}

impl Budget {
    pub fn for_input(bytes: usize) -> Budget {
        let total = BASE.saturating_add(bytes.saturating_mul(PER_BYTE));
        let left = Some(total);
        Budget { left, total }
    }

    pub fn is_exhausted(&self) -> bool {
        self.left.is_none()
    }

    pub fn spend(&mut self, cost: usize, path: &Path) -> Result<(), Error> {
        self.left = self.left.and_then(|it| it.checked_sub(cost));
        if self.is_exhausted() {
            let limit = self.total >> 20;
            return Err(path.error(format_args!(
                "the value expands to more than {limit} MiB, which is the limit for its size"
            )));
        }
        Ok(())
    }
}

/// Checks that a record, an array or a map may be at this position.
pub fn check_depth(path: &Path) -> Result<(), Error> {
    if path.depth() < VALUE_DEPTH {
        return Ok(());
    }
    Err(path.error(format_args!(
        "the value is nested deeper than the limit of {VALUE_DEPTH} levels"
    )))
}
