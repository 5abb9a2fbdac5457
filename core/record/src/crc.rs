//! CRC-32C, the checksum of a record batch.
//!
//! The implementation is chosen by CPU, not by input size. On a machine with VPCLMULQDQ (release
//! build, input in cache), crc-fast 1.10 is faster than crc32c at 64 B (3 ns against 6), 1 KiB (16
//! ns against 48) and 64 KiB (0.6 µs against 2.5). It is slower, by 2 ns, only between 320 and 384
//! B.
//!
//! On CPUs for which crc-fast has no SIMD kernel, it falls back to a single lookup table. The
//! crc32c crate is used there instead: it has a hardware instruction (on ARM cores without PMULL)
//! or eight tables.

/// Computes the CRC-32C of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    if folds() {
        crc_fast::crc32_iscsi(bytes)
    } else {
        crc32c::crc32c(bytes)
    }
}

/// Computes zlib's CRC-32, with which librdkafka's default partitioner hashes keys.
pub fn crc32(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, bytes) as u32
}

/// Whether the CPU supports carry-less multiplication, which crc-fast's kernels need.
#[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
fn folds() -> bool {
    std::arch::is_x86_feature_detected!("sse4.1")
        && std::arch::is_x86_feature_detected!("pclmulqdq")
}

/// Whether the CPU supports carry-less multiplication, which crc-fast's kernels need.
#[cfg(target_arch = "aarch64")]
fn folds() -> bool {
    std::arch::is_aarch64_feature_detected!("aes")
}

/// Whether the CPU supports carry-less multiplication, which crc-fast's kernels need.
#[cfg(not(any(target_arch = "x86", target_arch = "x86_64", target_arch = "aarch64")))]
fn folds() -> bool {
    false
}

#[cfg(test)]
mod tests {
    /// The bitwise reference: reflected, polynomial 0x1EDC6F41, initial value and final XOR all
    /// ones.
    fn by_the_bit(bytes: &[u8]) -> u32 {
        !bytes.iter().fold(!0, |crc, &byte| {
            (0..8).fold(crc ^ u32::from(byte), |crc, _| {
                (crc >> 1) ^ if crc & 1 == 0 { 0 } else { 0x82F6_3B78 }
            })
        })
    }

    #[test]
    fn all_three_agree_at_every_length_and_alignment() {
        let bytes: Vec<u8> = (0..3000u32)
            .map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8)
            .collect();
        let lengths = (0..600).chain([1023, 1024, 1025, 2047, 2048, 2900]);
        for len in lengths {
            let slice = &bytes[len % 64..][..len];
            let expected = by_the_bit(slice);
            assert_eq!(super::crc32c(slice), expected, "{len} bytes");
            assert_eq!(
                crc_fast::crc32_iscsi(slice),
                expected,
                "{len} bytes, crc-fast"
            );
            assert_eq!(crc32c::crc32c(slice), expected, "{len} bytes, crc32c");
        }
    }
}
