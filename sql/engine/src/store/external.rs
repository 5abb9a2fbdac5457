//! The store that the caller provides for state beyond memory.

use crate::error::Result;

/// Receives a key and its value, and returns whether the scan continues.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool> + 'a;
/// Sets or deletes a key.
pub type Put<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> Result<()> + 'a;

/// An ordered map of bytes for one dataflow. It reports its own failures as `Error::Store`.
pub trait Store: Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// Visits the keys that have a prefix, in ascending order from `start`, which has it too.
    fn scan(&self, prefix: &[u8], start: &[u8], visit: &mut Visit) -> Result<()>;

    /// Applies all changes that `fill` puts, or none. Their keys are strictly ascending.
    fn write(&self, fill: &mut dyn FnMut(&mut Put) -> Result<()>) -> Result<()>;

    /// Sets the memory that the store may use to speed up reads.
    fn set_memory(&self, bytes: usize) -> Result<()>;
}
