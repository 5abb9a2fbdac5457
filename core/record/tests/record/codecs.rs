//! Round trips through every codec, at and above the size limit.

use std::io::Write;
use std::ops::ControlFlow;

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use ottla_record::{
    Batch, Builder, BuilderSettings, Compression, HEADER_LEN, Header, Malformed, compress,
    decompress, is_portable,
};

use crate::samples::{batch, runs};

const BOMB: usize = 8 << 20;

#[test]
fn compressed_data_round_trips() {
    for codec in Compression::ALL {
        for (i, run) in runs().iter().enumerate() {
            for level in [None, Some(1), Some(9), Some(-1)] {
                let packed = compress(codec, level, run);
                assert!(run.is_empty() || is_portable(codec, &packed, run.len()));
                assert_eq!(
                    decompress(codec, &packed, run.len()).as_ref(),
                    Ok(run),
                    "{} run {i} level {level:?}",
                    codec.name()
                );
            }
        }
    }
}

#[test]
fn lz4_block_with_a_match_near_its_end_is_not_portable() {
    let header = &compress(Compression::Lz4, None, b"a")[..7];
    for (match_len, literals, is_regular) in [(7, 5, true), (6, 5, false), (18, 4, false)] {
        // One literal, a match at the distance 1, and the last literals.
        let start = [0x10 | (match_len - 4), b'a', 1, 0, literals << 4];
        let block = [&start[..], &vec![b'a'; literals.into()]].concat();
        let length = (block.len() as u32).to_le_bytes();
        let frame = [header, &length, &block, &[0; 4]].concat();
        let size = usize::from(1 + match_len + literals);
        assert_eq!(
            decompress(Compression::Lz4, &frame, 99),
            Ok(vec![b'a'; size])
        );
        assert_eq!(is_portable(Compression::Lz4, &frame, size), is_regular);
    }
}

#[test]
fn codec_ids_match_kafka() {
    for (bits, codec) in (0..).zip(Compression::ALL) {
        assert_eq!(codec.bits(), bits);
        assert_eq!(Compression::from_bits(bits), Ok(codec));
    }
    for bits in 5..8 {
        assert_eq!(
            Compression::from_bits(bits),
            Err(Malformed::Codec(bits as u8))
        );
    }
}

#[test]
fn one_byte_over_the_limit_is_too_large() {
    for codec in Compression::ALL {
        for run in runs().iter().filter(|run| !run.is_empty()) {
            let packed = compress(codec, None, run);
            for limit in [0, 1, run.len() / 2, run.len() - 1] {
                assert_eq!(
                    decompress(codec, &packed, limit.min(run.len() - 1)),
                    Err(Malformed::TooLarge),
                    "{}",
                    codec.name()
                );
            }
        }
    }
}

#[test]
fn a_bomb_stops_at_the_limit() {
    let zeros = vec![0; BOMB];
    for codec in Compression::ALL
        .into_iter()
        .filter(|codec| *codec != Compression::None)
    {
        let packed = compress(codec, None, &zeros);
        assert!(
            packed.len() < BOMB / 10,
            "{} does not exceed the limit at {} bytes",
            codec.name(),
            packed.len()
        );
        assert_eq!(
            decompress(codec, &packed, 64 << 10),
            Err(Malformed::TooLarge),
            "{}",
            codec.name()
        );
        assert_eq!(
            decompress(codec, &packed, BOMB).map(|out| out.len()),
            Ok(BOMB),
            "{}",
            codec.name()
        );
    }
}

/// Builds a batch from a different header and different compressed records.
fn repacked(header: Header, codec: Compression, records: &[u8]) -> Vec<u8> {
    let packed = compress(codec, None, records);
    let header = Header {
        batch_length: (HEADER_LEN + packed.len() - 12) as i32,
        attributes: codec.bits(),
        ..header
    };
    [&header.to_bytes()[..], &packed].concat()
}

#[test]
fn survey_of_oversized_batch_reports_errors_within_the_limit() {
    let plain = batch(Compression::None);
    let plain = Batch::parse(&plain).expect("a batch");
    let (header, records) = (*plain.header(), plain.payload());
    let count = header.records_count;
    let fewer = Header {
        records_count: count - 1,
        last_offset_delta: count - 2,
        ..header
    };
    for codec in &Compression::ALL[1..] {
        let whole = repacked(header, *codec, records);
        let whole = Batch::parse(&whole).expect("a batch");
        let lying = repacked(fewer, *codec, records);
        let lying = Batch::parse(&lying).expect("a batch");
        let mut seen = [0; 2];
        for limit in 0..records.len() {
            assert_eq!(whole.survey(limit), Err(Malformed::TooLarge), "{limit}");
            match lying.survey(limit) {
                Err(Malformed::TooLarge) => seen[0] += 1,
                Err(Malformed::Count) => seen[1] += 1,
                other => panic!("{} at {limit}: {other:?}", codec.name()),
            }
        }
        assert_eq!(whole.survey(records.len()), plain.survey(0));
        assert_eq!(lying.survey(records.len()), Err(Malformed::Count));
        // gzip yields its output byte by byte, and the other codecs in whole blocks.
        assert_eq!(seen[1] > 0, *codec == Compression::Gzip, "{seen:?}");
        // Zero-length records are invalid, however many follow.
        let zeros = repacked(header, *codec, &vec![0; BOMB]);
        let zeros = Batch::parse(&zeros).expect("a batch");
        let why = match codec {
            // Ottla's zstd frames declare their content size.
            Compression::Zstd => Malformed::TooLarge,
            _ => Malformed::Record,
        };
        assert_eq!(zeros.survey(BOMB / 2), Err(why));
    }
}

/// Offset deltas and keys.
type Shown = Vec<(i32, Option<Vec<u8>>)>;

/// Collects the records of a stream.
fn shown(batch: &Batch<'_>, limit: usize) -> Result<Shown, Malformed> {
    let mut shown = Vec::new();
    let ended = batch.stream(limit)?.each(|record| {
        shown.push((record.offset_delta, record.key.map(<[u8]>::to_vec)));
        ControlFlow::<()>::Continue(())
    });
    ended.map(|_| shown)
}

#[test]
fn stream_works_with_any_limit_of_twice_the_largest_record() {
    let mut builder = Builder::new(BuilderSettings::default());
    for key in 0u8..20 {
        builder.append(5, Some(&[key]), Some(&vec![key; key.into()]), &[]);
    }
    let plain = builder.finish();
    let plain = Batch::parse(&plain).expect("a batch");
    let (header, records) = (*plain.header(), plain.payload());
    let all = shown(&plain, 0).expect("borrowed");
    assert_eq!(all.len(), header.records_count as usize);
    let fewer = Header {
        records_count: header.records_count - 1,
        ..header
    };
    let more = Header {
        records_count: header.records_count + 1,
        ..header
    };
    for codec in &Compression::ALL[1..] {
        let whole = repacked(header, *codec, records);
        let whole = Batch::parse(&whole).expect("a batch");
        let fits = |limit| shown(&whole, limit).is_ok();
        let least = (0..=records.len()).find(|limit| fits(*limit));
        let least = least.expect("all of them fit");
        assert!(least < records.len(), "{} at {least}", codec.name());
        for limit in 0..=records.len() {
            let expected = match limit < least {
                true => Err(Malformed::TooLarge),
                false => Ok(all.clone()),
            };
            assert_eq!(shown(&whole, limit), expected, "{}", codec.name());
        }
        for lies in [fewer, more] {
            let lying = repacked(lies, *codec, records);
            let lying = Batch::parse(&lying).expect("a batch");
            for limit in [least, records.len()] {
                assert_eq!(shown(&lying, limit), Err(Malformed::Count));
            }
        }
    }
}

#[test]
fn batch_too_large_to_buffer_is_built_and_read() {
    let value = vec![b'x'; 1 << 20];
    for codec in Compression::ALL {
        let mut builder = Builder::new(BuilderSettings {
            compression: codec,
            ..BuilderSettings::default()
        });
        for key in 0u8..20 {
            builder.append(5, Some(&[key]), Some(&value), &[]);
        }
        assert!(builder.size() > 20 << 20);
        let bytes = builder.finish();
        let batch = Batch::parse(&bytes).expect("a batch");
        assert!(batch.crc_is_right());
        let keys = (0..20).map(|key| (key, Some(vec![key as u8])));
        let shown = shown(&batch, 4 << 20).expect("one of them fits");
        assert_eq!(shown, keys.collect::<Vec<_>>(), "{}", codec.name());
        let survey = batch.survey(64 << 20).expect("all of them do");
        assert!(survey.unpacked > 20 << 20);
    }
}

#[test]
fn declared_length_is_not_trusted() {
    // Snappy data that declares 4 GiB, with and without framing.
    let announced = [0xff, 0xff, 0xff, 0xff, 0x0f, 0x00, b'x'];
    assert_eq!(
        decompress(Compression::Snappy, &announced, usize::MAX),
        Err(Malformed::Decompression)
    );
    let mut framed = compress(Compression::Snappy, None, b"");
    framed.extend_from_slice(&7u32.to_be_bytes());
    framed.extend_from_slice(&announced);
    assert_eq!(
        decompress(Compression::Snappy, &framed, usize::MAX),
        Err(Malformed::Decompression)
    );
    // A snappy frame whose block would be 4 GiB.
    let mut framed = compress(Compression::Snappy, None, b"");
    framed.extend_from_slice(&[0xff; 8]);
    assert_eq!(
        decompress(Compression::Snappy, &framed, usize::MAX),
        Err(Malformed::Decompression)
    );
}

#[test]
fn gzip_and_zstd_accept_multiple_frames() {
    for codec in [Compression::Gzip, Compression::Zstd] {
        let mut packed = compress(codec, None, b"one ");
        packed.extend_from_slice(&compress(codec, None, b"two"));
        assert_eq!(
            decompress(codec, &packed, 100).as_deref(),
            Ok(&b"one two"[..])
        );
    }
}

#[test]
fn snappy_accepts_an_unframed_block() {
    for run in runs() {
        let raw = snap::raw::Encoder::new()
            .compress_vec(&run)
            .expect("Snappy compresses any input");
        assert_eq!(
            decompress(Compression::Snappy, &raw, run.len()).as_ref(),
            Ok(&run)
        );
    }
}

fn lz4_frame(info: FrameInfo, run: &[u8]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder
        .write_all(run)
        .expect("writing to memory cannot fail");
    encoder.finish().expect("writing to memory cannot fail")
}

#[test]
fn lz4_frames_of_other_writers_are_read() {
    for run in runs() {
        for size in [
            BlockSize::Max64KB,
            BlockSize::Max256KB,
            BlockSize::Max1MB,
            BlockSize::Max4MB,
        ] {
            let plain = FrameInfo::new()
                .block_size(size)
                .block_mode(BlockMode::Independent);
            let sized = plain.clone().content_size(Some(run.len() as u64));
            let checked = plain.clone().block_checksums(true).content_checksum(true);
            for info in [plain, sized, checked] {
                let packed = lz4_frame(info, &run);
                assert_eq!(
                    decompress(Compression::Lz4, &packed, run.len()).as_ref(),
                    Ok(&run)
                );
                assert_eq!(
                    decompress(Compression::Lz4, &packed[..packed.len() - 1], run.len()),
                    Err(Malformed::Decompression)
                );
            }
        }
    }
}

#[test]
fn lz4_frames_that_consumers_cannot_read_are_rejected() {
    let run = &runs()[4];
    let packed = lz4_frame(FrameInfo::new().block_mode(BlockMode::Linked), run);
    assert_eq!(
        decompress(Compression::Lz4, &packed, run.len()),
        Err(Malformed::Decompression)
    );
    let right = compress(Compression::Lz4, None, run);
    let mut wrong = right.clone();
    wrong[6] ^= 1; // the header's checksum
    assert_eq!(
        decompress(Compression::Lz4, &wrong, run.len()),
        Err(Malformed::Decompression)
    );
    let mut longer = right.clone();
    longer.push(0);
    assert_eq!(
        decompress(Compression::Lz4, &longer, run.len()),
        Err(Malformed::Decompression)
    );
    // A frame without its four-byte end mark is truncated.
    assert_eq!(
        decompress(Compression::Lz4, &right[..right.len() - 4], run.len()),
        Err(Malformed::Decompression)
    );
}
