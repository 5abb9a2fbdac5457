//! A pool of chunks for socket reads. A connection borrows a chunk for one read and splits off the
//! bytes it received. A chunk is reused once all of those bytes are dropped, because faulting in a
//! fresh page costs more than the read.
//!
//! An idle connection holds no chunk.

use std::collections::VecDeque;

use bytes::BytesMut;

/// The chunk size: four maximum-size reads, which fit in the L2 cache.
const CHUNK: usize = 256 << 10;

/// A chunk with less free capacity than this is retired.
const LEAST: usize = 16 << 10;

/// The number of retired chunks retained for reuse.
const RETIRED: usize = 32;

/// The number of retired chunks to check before allocating a new one.
const LOOKS: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Arena {
    /// `None` before the first read.
    chunk: Option<BytesMut>,
    retired: VecDeque<BytesMut>,
}

impl Arena {
    /// An empty buffer with capacity for `least` bytes plus one read.
    pub(crate) fn chunk(&mut self, least: usize) -> &mut BytesMut {
        let least = least + LEAST;
        match self.chunk.take() {
            Some(chunk) if chunk.capacity() >= least => self.chunk.insert(chunk),
            full => {
                self.retired.extend(full);
                let chunk = self.again(CHUNK.max(least));
                self.chunk.insert(chunk)
            }
        }
    }

    /// Reclaims a retired chunk that is no longer referenced, or allocates a new one.
    fn again(&mut self, size: usize) -> BytesMut {
        for _ in 0..LOOKS.min(self.retired.len()) {
            if let Some(mut old) = self.retired.pop_front() {
                if old.try_reclaim(size) {
                    return old;
                }
                self.retired.push_back(old);
            }
        }
        if self.retired.len() > RETIRED {
            self.retired.pop_front();
        }
        BytesMut::with_capacity(size)
    }
}

#[cfg(test)]
mod tests {
    use super::{Arena, CHUNK};

    #[test]
    fn chunk_is_reused_once_its_bytes_are_dropped() {
        let mut arena = Arena::default();
        let mut first = None;
        let mut held = Vec::new();
        for _ in 0..8 {
            let chunk = arena.chunk(0);
            chunk.resize(CHUNK / 2, 7);
            first.get_or_insert(chunk.as_ptr());
            held.push(chunk.split());
        }
        held.clear();
        let again = (0..8).any(|_| {
            let chunk = arena.chunk(0);
            chunk.resize(CHUNK / 2, 8);
            let at = chunk.as_ptr();
            drop(chunk.split());
            Some(at) == first
        });
        assert!(again);
    }
}
