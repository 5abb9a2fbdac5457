//! A slab: values under small indexes, which are reused.

/// The slab.
#[derive(Clone, Debug)]
pub(super) struct Slots<T> {
    places: Vec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots {
            places: Vec::new(),
            free: Vec::new(),
        }
    }
}

impl<T> Slots<T> {
    /// Inserts a value and returns its index.
    pub(super) fn insert(&mut self, value: T) -> u32 {
        if let Some(number) = self.free.pop() {
            self.places[number as usize] = Some(value);
            return number;
        }
        self.places.push(Some(value));
        (self.places.len() - 1) as u32
    }

    /// Removes a value.
    pub(super) fn remove(&mut self, number: u32) -> T {
        let value = self.places[number as usize].take();
        self.free.push(number);
        value.expect("the slot is occupied")
    }

    /// The value at this index.
    pub(super) fn at(&mut self, number: u32) -> &mut T {
        let value = self.places[number as usize].as_mut();
        value.expect("the slot is occupied")
    }

    /// The number of values.
    pub(super) fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }
}
