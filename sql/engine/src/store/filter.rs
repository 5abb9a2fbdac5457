//! A Bloom filter of a fixed size over the keys in the store. It saves the read for most new keys.

use std::hash::BuildHasher;

use foldhash::quality::RandomState;

/// The default has no bits, and may have any key.
#[derive(Default)]
pub(super) struct Filter {
    words: Vec<u64>,
    hasher: RandomState,
}

impl Filter {
    pub(super) fn new(bytes: usize) -> Filter {
        Filter {
            words: vec![0; (bytes / 8).max(1)],
            hasher: RandomState::default(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        8 * self.words.len()
    }

    /// All bits of a key are in one word, so that a test costs one cache miss.
    fn bits(&self, key: (&[u8], &[u8])) -> (usize, u64) {
        let hash = self.hasher.hash_one(key);
        let word = (u128::from(hash) * self.words.len() as u128) >> 64;
        let mask = (0..4).fold(0, |mask, it| mask | 1 << (hash >> (6 * it) & 63));
        (word as usize, mask)
    }

    pub(super) fn insert(&mut self, key: (&[u8], &[u8])) {
        let (word, mask) = self.bits(key);
        if let Some(word) = self.words.get_mut(word) {
            *word |= mask;
        }
    }

    pub(super) fn may_have(&self, key: (&[u8], &[u8])) -> bool {
        let (word, mask) = self.bits(key);
        self.words.get(word).is_none_or(|it| it & mask == mask)
    }
}
