//! Lists of C structs, which own the memory that the structs point to.

use std::any::Any;
use std::ffi::c_void;
use std::ptr;

use crate::error::text;
use crate::pointers::Text;

/// C structs and the memory that they point to.
pub struct List<T> {
    items: Vec<T>,
    _memory: Memory,
}

/// An arena. Its contents neither move nor change until it is dropped.
#[derive(Default)]
pub struct Memory(Vec<Box<dyn Any>>);

impl Memory {
    /// Stores a string.
    pub fn text(&mut self, kept: &str) -> Text {
        let kept = text(kept);
        let at = Text::of(&kept);
        self.0.push(Box::new(kept));
        at
    }

    /// Stores bytes and returns their address and length. `None` becomes NULL.
    pub fn bytes(&mut self, kept: Option<impl AsRef<[u8]> + 'static>) -> (*const c_void, usize) {
        let Some(kept) = kept else {
            return (ptr::null(), 0);
        };
        let kept = Box::new(kept);
        let bytes = (*kept).as_ref();
        let found = (bytes.as_ptr().cast(), bytes.len());
        self.0.push(kept);
        found
    }

    /// Stores an array.
    pub fn array<T: 'static>(&mut self, kept: Vec<T>) -> *const T {
        let at = kept.as_ptr();
        self.0.push(Box::new(kept));
        at
    }
}

impl<T> List<T> {
    /// Converts each item to a struct.
    pub fn new<F>(from: Vec<F>, mut make: impl FnMut(F, &mut Memory) -> T) -> List<T> {
        let mut memory = Memory::default();
        let items = from.into_iter().map(|each| make(each, &mut memory));
        List {
            items: items.collect(),
            _memory: memory,
        }
    }

    /// The number of structs.
    pub fn count(&self) -> usize {
        self.items.len()
    }

    /// The struct at an index, or NULL past the end.
    pub fn at(list: Option<&List<T>>, index: usize) -> *const T {
        let item = list.and_then(|list| list.items.get(index));
        item.map_or(ptr::null(), ptr::from_ref)
    }
}
