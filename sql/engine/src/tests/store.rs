//! A store in memory.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::{Put, Result, Store, Visit};

#[derive(Default)]
pub(super) struct MemoryStore(pub(super) Mutex<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Store for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.0.lock().unwrap().get(key).cloned())
    }

    fn scan(&self, prefix: &[u8], start: &[u8], visit: &mut Visit) -> Result<()> {
        assert!(start.starts_with(prefix));
        for (key, value) in self.0.lock().unwrap().range(start.to_vec()..) {
            if !key.starts_with(prefix) || !visit(key, value)? {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, fill: &mut dyn FnMut(&mut Put) -> Result<()>) -> Result<()> {
        let mut entries = self.0.lock().unwrap();
        let mut previous = Vec::new();
        fill(&mut |key, value| {
            assert!(&previous[..] < key, "the keys ascend");
            previous = key.to_vec();
            match value {
                Some(value) => entries.insert(key.to_vec(), value.to_vec()),
                None => entries.remove(key),
            };
            Ok(())
        })
    }

    fn set_memory(&self, _: usize) -> Result<()> {
        Ok(())
    }
}
