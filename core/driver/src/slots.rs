//! A slot map. A key includes its slot's generation, so a stale key never matches a reused slot.

#[derive(Clone, Debug)]
struct Slot<T> {
    generation: u32,
    value: Option<T>,
}

#[derive(Clone, Debug)]
pub(crate) struct Slots<T> {
    list: Vec<Slot<T>>,
    free: Vec<u32>,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots {
            list: Vec::new(),
            free: Vec::new(),
        }
    }
}

impl<T> Slots<T> {
    pub(crate) fn insert(&mut self, value: T) -> u32 {
        if let Some(place) = self.free.pop() {
            self.list[place as usize].value = Some(value);
            return place;
        }
        let place = u32::try_from(self.list.len()).expect("fewer than 2^32 things at once");
        self.list.push(Slot {
            generation: 0,
            value: Some(value),
        });
        place
    }

    /// The key of an occupied slot.
    pub(crate) fn key(&self, place: u32) -> u64 {
        u64::from(self.list[place as usize].generation) << 32 | u64::from(place)
    }

    pub(crate) fn get_mut(&mut self, place: u32) -> Option<&mut T> {
        self.list.get_mut(place as usize)?.value.as_mut()
    }

    pub(crate) fn remove(&mut self, place: u32) -> Option<T> {
        let slot = self.list.get_mut(place as usize)?;
        let value = slot.value.take()?;
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(place);
        Some(value)
    }

    /// Whether the value for `key` is still present.
    pub(crate) fn has(&self, key: u64) -> bool {
        let slot = self.list.get(key as u32 as usize);
        slot.is_some_and(|slot| slot.generation == (key >> 32) as u32 && slot.value.is_some())
    }

    /// Removes and returns the value for `key`, unless the key is stale.
    pub(crate) fn take(&mut self, key: u64) -> Option<T> {
        let place = key as u32;
        let slot = self.list.get(place as usize)?;
        if slot.generation != (key >> 32) as u32 {
            return None;
        }
        self.remove(place)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.list.iter().filter_map(|slot| slot.value.as_ref())
    }

    pub(crate) fn len(&self) -> usize {
        self.list.len() - self.free.len()
    }
}
