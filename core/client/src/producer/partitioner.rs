//! Maps keys to partitions, compatibly with other clients.

use ottla_record::crc32;

use crate::config::KeyHash;

/// A hash function for keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partitioner(pub(crate) KeyHash);

impl Partitioner {
    /// The default of Kafka's Java client, and of this one.
    pub const MURMUR2: Partitioner = Partitioner(KeyHash::Murmur2);
    /// librdkafka's default, `consistent_random`.
    pub const CONSISTENT_RANDOM: Partitioner = Partitioner(KeyHash::Crc32);

    /// The partition of a key, or `None` if the record may go to any partition. `count` must be
    /// positive.
    #[inline]
    pub fn partition(self, key: &[u8], count: u32) -> Option<u32> {
        match self.0 {
            KeyHash::Murmur2 => Some((murmur2(key) & 0x7fff_ffff) % count),
            KeyHash::Crc32 => (!key.is_empty()).then(|| crc32(key) % count),
        }
    }
}

/// MurmurHash2 with 32 bits and the seed of Kafka's clients.
fn murmur2(bytes: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(M);
        word = (word ^ word >> 24).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ word;
    }
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(M);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(M);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::murmur2;

    /// The expected values are from Apache Kafka's test of this hash.
    #[test]
    fn keys_hash_as_in_kafka() {
        let known: [(&[u8], i32); 6] = [
            (b"21", -973932308),
            (b"foobar", -790332482),
            (b"a-little-bit-long-string", -985981536),
            (b"a-little-bit-longer-string", -1486304829),
            (
                b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58897971,
            ),
            (b"abc", 479470107),
        ];
        for (key, hash) in known {
            assert_eq!(murmur2(key) as i32, hash);
        }
    }
}
