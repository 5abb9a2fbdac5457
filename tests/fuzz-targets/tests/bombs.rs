//! Checks that a 1 MiB batch needs less than 64 MiB of memory on every path that decompresses it,
//! both for decompression bombs and for batches just under the limit.
//!
//! The tests measure the peak resident size, because zstd allocates in C and bypasses Rust's
//! allocator. The peak never decreases, so each measurement runs in its own process.

use std::env;
use std::fs::read_to_string;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::{LogConfig, LogJob, LogProduct, Origin, RejectionKind};
use ottla_machine::{Job, WallMs};
use ottla_record::{
    Batch, Compression, HEADER_LEN, Header, Malformed, compress, crc32c, decompress,
};

/// The size of a batch, and the memory that it may use.
const BATCH_BYTES: usize = 1 << 20;
const MEMORY_LIMIT: usize = 64 << 20;

/// Decompressed sizes: a bomb, and one just under the limit.
const BOMB: usize = 10 << 30;
const ALLOWED: usize = 39 << 20;
/// Snappy cannot make a bomb: 1 MiB expands to at most 22 MiB.
const SNAPPY: usize = 20 << 20;

static ZEROS: [u8; BLOCK] = [0; BLOCK];
const BLOCK: usize = 64 << 10;

/// Every path that decompresses.
const PATHS: [&str; 5] = ["decompress", "read", "validate", "plain", "recompress"];

/// Builds a batch with one record of about `unpacked` bytes, at the codec's best ratio. The record
/// is truncated if the batch would exceed 1 MiB.
fn batch(codec: Compression, decompressed: usize) -> Bytes {
    let blocks = decompressed / BLOCK;
    let front = front((blocks * BLOCK).min(i32::MAX as usize - 64));
    let compressed = match codec {
        Compression::None => panic!("the batch must be compressed"),
        // Concatenated gzip members.
        Compression::Gzip => repeated(&compress(codec, None, &front), &member(), blocks / 16, b""),
        Compression::Zstd => zstd(&front, blocks),
        // The record header in a stored block, repeated blocks of zeros, and the end mark.
        Compression::Lz4 | Compression::Snappy => {
            let end = if codec == Compression::Lz4 { 4 } else { 0 };
            let fronts = compress(codec, None, &front);
            let nothing = compress(codec, None, b"").len() - end;
            let zeros = compress(codec, None, &ZEROS);
            let (head, tail) = fronts.split_at(fronts.len() - end);
            repeated(head, &zeros[nothing..zeros.len() - end], blocks, tail)
        }
    };
    assert!(
        compressed.len() <= BATCH_BYTES - HEADER_LEN,
        "{}",
        compressed.len()
    );
    let header = Header {
        base_offset: 0,
        batch_length: (compressed.len() + HEADER_LEN - 12) as i32,
        partition_leader_epoch: 0,
        magic: 2,
        crc: 0,
        attributes: codec.bits(),
        last_offset_delta: 0,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records_count: 1,
    };
    let mut batch = [&header.to_bytes()[..], &compressed].concat();
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

/// The start of a record that ends with `zeros` zero bytes: its value and its header count.
fn front(zeros: usize) -> Vec<u8> {
    let mut body = vec![0, 0, 0, 1];
    varint(&mut body, zeros - 1);
    let mut front = Vec::new();
    varint(&mut front, body.len() + zeros);
    front.extend(body);
    front
}

fn varint(out: &mut Vec<u8>, value: usize) {
    let mut left = value << 1;
    while left >= 0x80 {
        out.push(left as u8 | 0x80);
        left >>= 7;
    }
    out.push(left as u8);
}

/// Repeats `piece` between `head` and `tail`, as often as fits in a batch.
fn repeated(head: &[u8], piece: &[u8], times: usize, tail: &[u8]) -> Vec<u8> {
    let room = (BATCH_BYTES - HEADER_LEN - head.len() - tail.len()) / piece.len();
    let mut out = head.to_vec();
    for _ in 0..times.min(room) {
        out.extend_from_slice(piece);
    }
    out.extend_from_slice(tail);
    out
}

/// A gzip member with 1 MiB of zeros.
fn member() -> Vec<u8> {
    compress(Compression::Gzip, Some(9), &vec![0; 16 * BLOCK])
}

/// A frame of run-length blocks with the largest window, padded to 1 MiB with a skippable frame.
fn zstd(front: &[u8], blocks: usize) -> Vec<u8> {
    let header = |kind: u32, len: usize, last: bool| {
        let word = (len as u32) << 3 | kind << 1 | u32::from(last);
        word.to_le_bytes()[..3].to_vec()
    };
    let mut out = vec![0x28, 0xb5, 0x2f, 0xfd, 0, 0x88];
    out.extend(header(0, front.len(), false));
    out.extend(front);
    for at in 0..blocks {
        out.extend(header(1, BLOCK, at + 1 == blocks));
        out.push(0);
    }
    let skipped = BATCH_BYTES - HEADER_LEN - out.len() - 8;
    out.extend(0x184d_2a50u32.to_le_bytes());
    out.extend((skipped as u32).to_le_bytes());
    out.resize(out.len() + skipped, 0);
    out
}

/// The peak resident size of this process.
fn peak() -> usize {
    let status = read_to_string("/proc/self/status").expect("/proc/self/status is readable");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
    kib.and_then(|kib| kib.parse::<usize>().ok())
        .expect("VmHWM is in kB")
        << 10
}

fn validate(batch: Bytes, config: LogConfig) -> Result<(), RejectionKind> {
    let job = LogJob::Validate {
        config: Arc::new(config),
        now: WallMs(0),
        records: batch,
        origin: Origin::Client {
            transactional: false,
        },
    };
    match job.run() {
        LogProduct::Validated(validated) => validated.map(drop).map_err(|refusal| refusal.kind),
        other => panic!("expected a validation result, got {other:?}"),
    }
}

/// Decompresses a batch on one path, and returns whether it was accepted.
fn measured(path: &str, batch: Bytes) -> bool {
    let wanted = |codec| LogConfig {
        compression: Some((codec, None)),
        ..LogConfig::default()
    };
    let decompressed = match path {
        "decompress" => {
            let batch = Batch::parse(&batch).expect("the batch is valid");
            let codec = batch.header().compression().expect("the codec is valid");
            decompress(codec, batch.payload(), ALLOWED + BLOCK).map(drop)
        }
        "read" => match LogJob::Times(batch).run() {
            LogProduct::Times(times) => times.map(drop),
            other => panic!("expected timestamps, got {other:?}"),
        },
        path => {
            let codec = Header::parse(&batch).and_then(|header| header.compression());
            let is_zstd = codec == Ok(Compression::Zstd);
            let config = match path {
                "validate" => LogConfig::default(),
                "plain" => wanted(Compression::None),
                _ if is_zstd => wanted(Compression::Gzip),
                _ => wanted(Compression::Zstd),
            };
            validate(batch, config).map_err(|kind| {
                assert_eq!(kind, RejectionKind::TooLarge);
                Malformed::TooLarge
            })
        }
    };
    if let Err(why) = decompressed {
        assert_eq!(why, Malformed::TooLarge, "{path}");
    }
    decompressed.is_ok()
}

/// Runs one measurement in the child process.
fn child(what: &str) {
    let [codec, size, path] = what.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{what}");
    };
    let codec = Compression::ALL[codec.parse::<usize>().expect("the codec is valid")];
    let decompressed = size.parse().expect("the size is an integer");
    let batch = batch(codec, decompressed);
    let before = peak();
    let allowed = measured(path, batch);
    let fits = decompressed != BOMB && path != "plain";
    assert_eq!(allowed, fits, "{what}");
    println!(
        "{} {size} {path}: {} KiB",
        codec.name(),
        (peak() - before) >> 10
    );
    assert!(peak() < MEMORY_LIMIT, "{} of {MEMORY_LIMIT} bytes", peak());
}

#[test]
fn batch_of_1_mib_needs_less_than_64_mib_to_decompress() {
    if let Ok(what) = env::var("OTTLA_BOMB") {
        return child(&what);
    }
    for codec in &Compression::ALL[1..] {
        let sizes: &[usize] = match codec {
            Compression::Snappy => &[SNAPPY],
            _ => &[BOMB, ALLOWED],
        };
        for size in sizes {
            for path in PATHS {
                run(&format!("{} {size} {path}", codec.bits()), true);
            }
        }
    }
}

/// Checks the measurement itself: decompressing 80 MiB must exceed the limit.
#[test]
fn measurement_detects_excessive_memory() {
    if env::var("OTTLA_BOMB").is_ok() {
        let batch = batch(Compression::Zstd, 80 << 20);
        let batch = Batch::parse(&batch).expect("the batch is valid");
        decompress(Compression::Zstd, batch.payload(), 96 << 20).expect("the batch decompresses");
        assert!(peak() < MEMORY_LIMIT);
        return;
    }
    run("any", false);
}

/// Runs the current test again in a child process.
fn run(what: &str, passes: bool) {
    let thread = std::thread::current();
    let test = thread.name().expect("tests have names");
    let ended = Command::new(env::current_exe().expect("the test binary exists"))
        .args(["--exact", test, "--nocapture"])
        .env("OTTLA_BOMB", what)
        .output()
        .expect("the child process starts");
    let text = String::from_utf8_lossy(&ended.stdout);
    print!(
        "{}",
        text.lines()
            .filter(|line| line.ends_with("KiB"))
            .map(|line| format!("{line}\n"))
            .collect::<String>()
    );
    let more = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.success(), passes, "{what}: {text}{more}");
}
