//! Builds the record batches that clients produce, and parses those that they fetch.
//!
//! A model client's record carries its [`RecordId`]: at the start of the value, or in the key of a
//! tombstone, or in the header "id" if that key is shared. Apart from timestamps, a batch depends
//! only on its [`Recipe`] and the seed, and not on when it is built.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_record::{
    ABORT, Batch as View, Builder, BuilderSettings, COMMIT, Compression, HEADER_LEN, Malformed,
    NO_TIMESTAMP, RecordHeader, compress, control_kind, crc32c,
};

use crate::draw::{Domain, Draw, Stream, mix};
use crate::history::{Batch, FetchedBatch, Key, Producer, RecordId};

/// The encoded size of a [`RecordId`].
const ID_BYTES: usize = 16;

/// The limit on the decompressed size of a batch.
const DECOMPRESSED_LIMIT: usize = 256 << 20;

/// The header that identifies a tombstone with a shared key.
const ID_HEADER: &[u8] = b"id";

/// The prefix and the number of the keys that clients share.
pub(crate) const KEYS: (char, u64) = ('k', 16);

/// The parameters of a batch.
#[derive(Clone, Debug)]
pub(crate) struct Recipe {
    pub client: u32,
    pub op: u32,
    pub batch: u16,
    pub records: u32,
    /// The uncompressed size to aim for. The batch is larger if its records do not fit.
    pub bytes: u32,
    pub codec: u8,
    /// The first record's timestamp.
    pub time: i64,
    /// Whether every record needs a key.
    pub keyed: bool,
    /// The prefix and the number of the shared keys.
    pub keys: (char, u64),
    pub producer: Option<Producer>,
}

/// Builds a batch, and its description for the oracles.
pub(crate) fn make(draw: Draw, recipe: &Recipe) -> (Batch, Bytes) {
    build(draw, recipe, settings(recipe))
}

/// Builds a transactional batch.
pub(crate) fn make_transactional(draw: Draw, recipe: &Recipe) -> (Batch, Bytes) {
    let settings = BuilderSettings {
        transactional: true,
        ..settings(recipe)
    };
    build(draw, recipe, settings)
}

/// Builds a transactional batch as a log stores it, with its offset and leader epoch.
pub(crate) fn make_in_transaction(
    draw: Draw,
    recipe: &Recipe,
    base_offset: i64,
    leader_epoch: i32,
) -> (Batch, Bytes) {
    let settings = BuilderSettings {
        base_offset,
        leader_epoch,
        transactional: true,
        ..settings(recipe)
    };
    build(draw, recipe, settings)
}

fn build(draw: Draw, recipe: &Recipe, settings: BuilderSettings) -> (Batch, Bytes) {
    let entity =
        u64::from(recipe.client) << 48 | u64::from(recipe.op) << 16 | u64::from(recipe.batch);
    let mut generator = Generator {
        stream: draw.stream(Domain::ClientValue, entity),
        builder: Builder::new(settings),
        value: Vec::new(),
        key: Vec::new(),
        batch: Batch {
            producer: recipe.producer,
            transactional: settings.transactional,
            codec: recipe.codec,
            ..Batch::default()
        },
    };
    // A producer whose last batch has no timestamp would expire immediately.
    let timeless = generator.stream.one_in(64) && recipe.producer.is_none();
    let mut time = recipe.time;
    for record in 0..recipe.records.max(1) {
        generator.add(recipe, record, if timeless { NO_TIMESTAMP } else { time });
        time += generator.stream.below(5) as i64 - 1;
    }
    let bytes = generator.builder.finish();
    generator.batch.bytes = bytes.len();
    (generator.batch, bytes)
}

fn settings(recipe: &Recipe) -> BuilderSettings {
    let mut settings = BuilderSettings {
        compression: Compression::from_bits(i16::from(recipe.codec)).unwrap_or_default(),
        ..BuilderSettings::default()
    };
    if let Some(producer) = recipe.producer {
        settings.producer_id = producer.id;
        settings.producer_epoch = producer.epoch;
        settings.base_sequence = producer.sequence;
    }
    settings
}

/// A batch under construction.
struct Generator {
    stream: Stream,
    builder: Builder,
    value: Vec<u8>,
    key: Vec<u8>,
    batch: Batch,
}

impl Generator {
    fn add(&mut self, recipe: &Recipe, record: u32, time: i64) {
        let id = RecordId {
            client: recipe.client,
            op: recipe.op,
            batch: recipe.batch,
            record: record as u16,
        };
        let random = self.stream.bits();
        let left = recipe.records.max(1) - record;
        let last = left == 1;
        let without_value = random.is_multiple_of(16) && !last;
        let with_key = recipe.keyed || without_value || (random >> 8).is_multiple_of(2);
        let mut id_bytes = Vec::with_capacity(ID_BYTES);
        put_id(id, &mut id_bytes);
        let mut headers = headers(random >> 16).to_vec();
        self.key.clear();
        if without_value && recipe.keyed {
            headers.push(RecordHeader {
                key: ID_HEADER,
                value: Some(&id_bytes),
            });
        }
        if without_value && !recipe.keyed {
            put_id(id, &mut self.key);
        } else if with_key {
            let (begins, many) = recipe.keys;
            let key = format!("{begins}{}", (random >> 24) % many);
            self.key.extend_from_slice(key.as_bytes());
        }
        self.value.clear();
        put_id(id, &mut self.value);
        let room = (recipe.bytes as usize).saturating_sub(self.builder.size());
        let filler = if last {
            self.filler(room, record, time, &headers)
        } else {
            (room / left as usize).saturating_sub(ID_BYTES + 8)
        };
        fill(&mut self.stream, filler, &mut self.value);
        let key = (!self.key.is_empty()).then_some(&self.key[..]);
        let value = (!without_value).then_some(&self.value[..]);
        self.builder.append(time, key, value, &headers);
        let headers = headers.iter().map(|header| (header.key, header.value));
        self.batch.records.push((id, time));
        self.batch.contents.push(content(key, value, headers));
        self.batch.keys.push(key_of(key, value));
    }

    /// The padding of the last value that makes the batch grow by exactly `room`. Varint lengths
    /// skip some sizes: a longer key makes up for the value's, and otherwise the batch is one byte
    /// short.
    fn filler(
        &mut self,
        room: usize,
        record: u32,
        time: i64,
        headers: &[RecordHeader<'_>],
    ) -> usize {
        let first = self.batch.records.first().map_or(time, |it| it.1);
        let nullable = |length: usize| varint(length as i64) + length;
        let extras = headers.iter().map(|header| {
            nullable(header.key.len()) + header.value.map_or(1, |value| nullable(value.len()))
        });
        let fixed = 1
            + varint(time - first)
            + varint(i64::from(record))
            + varint(headers.len() as i64)
            + extras.sum::<usize>();
        let longer = self.key.len() + 1;
        for (room, key) in [
            (room, self.key.len()),
            (room, longer),
            (room.saturating_sub(1), self.key.len()),
        ] {
            let fixed = fixed + if key == 0 { 1 } else { nullable(key) };
            let taken = |value: usize| {
                let length = fixed + nullable(value);
                varint(length as i64) + length
            };
            let most = room.saturating_sub(fixed);
            let mut fits = (ID_BYTES.max(most.saturating_sub(10))..=most).rev();
            if let Some(value) = fits.find(|value| taken(*value) == room) {
                self.key.resize(key, b'x');
                return value - ID_BYTES;
            }
        }
        0
    }
}

/// How many bytes a zigzag varint takes.
fn varint(value: i64) -> usize {
    let zigzag = (value << 1) as u64 ^ (value >> 63) as u64;
    (64 - (zigzag | 1).leading_zeros() as usize).div_ceil(7)
}

/// Random headers, usually none.
fn headers(random: u64) -> &'static [RecordHeader<'static>] {
    const fn header(key: &'static [u8], value: Option<&'static [u8]>) -> RecordHeader<'static> {
        RecordHeader { key, value }
    }
    const ALL: &[RecordHeader<'static>] = &[
        header(b"trace", Some(b"0123456789")),
        header(b"", Some(b"")),
        header(b"trace", None),
    ];
    match random % 16 {
        0 => ALL,
        1 => &ALL[..1],
        2 => &ALL[1..],
        _ => &[],
    }
}

/// Appends `length` bytes that are either highly compressible or incompressible.
fn fill(stream: &mut Stream, length: usize, out: &mut Vec<u8>) {
    let seed = stream.bits();
    if seed.is_multiple_of(2) {
        out.resize(out.len() + length, b'a' + (seed >> 8) as u8 % 26);
        return;
    }
    out.reserve(length + 8);
    let end = out.len() + length;
    let mut word = seed;
    while out.len() < end {
        word = word.wrapping_mul(0x2545_f491_4f6c_dd1d).rotate_left(23) ^ seed;
        out.extend_from_slice(&word.to_le_bytes());
    }
    out.truncate(end);
}

fn check(id: RecordId) -> u32 {
    let left = u64::from(id.client) << 32 | u64::from(id.op);
    mix(left ^ mix(u64::from(id.batch) << 16 | u64::from(id.record))) as u32
}

fn put_id(id: RecordId, out: &mut Vec<u8>) {
    out.extend_from_slice(&id.client.to_be_bytes());
    out.extend_from_slice(&id.op.to_be_bytes());
    out.extend_from_slice(&id.batch.to_be_bytes());
    out.extend_from_slice(&id.record.to_be_bytes());
    out.extend_from_slice(&check(id).to_be_bytes());
}

fn read_id(bytes: &[u8]) -> Option<RecordId> {
    let &[a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p] = bytes.first_chunk::<ID_BYTES>()?;
    let id = RecordId {
        client: u32::from_be_bytes([a, b, c, d]),
        op: u32::from_be_bytes([e, f, g, h]),
        batch: u16::from_be_bytes([i, j]),
        record: u16::from_be_bytes([k, l]),
    };
    (check(id) == u32::from_be_bytes([m, n, o, p])).then_some(id)
}

/// Flips one bit in the checksum or in the bytes that it covers.
pub(crate) fn corrupted(bytes: &Bytes, stream: &mut Stream) -> Bytes {
    let mut bytes = bytes.to_vec();
    // The checksum does not cover the base offset, length, leader epoch and magic.
    let at = stream.within(17, bytes.len() as u64 - 1) as usize;
    bytes[at] ^= 1 << stream.below(8);
    Bytes::from(bytes)
}

/// Gives an uncompressed batch any codec, and records that no consumer can read. Its checksum is
/// right.
pub(crate) fn malformed(bytes: &[u8], stream: &mut Stream) -> Bytes {
    const CHECKSUMMED: usize = 21;
    let view = View::parse(bytes).expect("the batch is valid");
    let (mut header, codec) = (*view.header(), *stream.pick(&Compression::ALL));
    let mut payload = compress(codec, None, view.payload());
    match stream.below(4) {
        0 => payload.truncate(stream.below(payload.len() as u64) as usize),
        1 => payload.extend_from_slice(b"trailing"),
        2 => {
            header.records_count += 1;
            header.last_offset_delta += 1;
        }
        _ => {
            // The offset deltas start again in the middle.
            payload = compress(codec, None, &view.payload().repeat(2));
            header.records_count *= 2;
            header.last_offset_delta = header.records_count - 1;
        }
    }
    header.attributes |= codec.bits();
    header.batch_length += payload.len() as i32 - view.payload().len() as i32;
    let mut batch = [&header.to_bytes()[..], &payload].concat();
    header.crc = crc32c(&batch[CHECKSUMMED..]);
    batch[..HEADER_LEN].copy_from_slice(&header.to_bytes());
    batch.into()
}

/// The ids of the real client's records, which carry none. Their contents are unique, but the
/// client may send one again in a split batch or with a new sequence. It then gets another id.
#[derive(Clone, Debug, Default)]
pub struct RecordIds(BTreeMap<(u64, Option<Producer>, i64), RecordId>);

impl RecordIds {
    /// Describes a batch that a client sends. Its new records become part of operation `op`.
    pub(crate) fn assign(&mut self, bytes: &[u8], (client, op): (u32, u32)) -> Batch {
        const VALID: &str = "the client sends valid batches";
        let view = View::parse(bytes).expect(VALID);
        let header = view.header();
        let mut batch = Batch {
            producer: Producer::of(header),
            transactional: header.is_transactional(),
            codec: header.attributes as u8 & 7,
            bytes: bytes.len(),
            ..Batch::default()
        };
        let number = self.0.len() as u16;
        let span = header.last_offset() - header.base_offset;
        for record in &view.records(DECOMPRESSED_LIMIT).expect(VALID) {
            let record = record.expect(VALID);
            let headers = record.headers().map(|header| (header.key, header.value));
            let content = content(record.key, record.value, headers);
            let new = RecordId {
                client,
                op,
                batch: number,
                record: batch.records.len() as u16,
            };
            let id = *self.0.entry((content, batch.producer, span)).or_insert(new);
            batch.records.push((id, header.timestamp_of(&record)));
            batch.contents.push(content);
            batch.keys.push(key_of(record.key, record.value));
        }
        batch
    }

    /// Adds the ids to stored batches. Compaction keeps a batch's producer and its offsets.
    pub(crate) fn fill_in(&self, batches: &mut [FetchedBatch]) {
        for batch in batches {
            let span = batch.last_offset.wrapping_sub(batch.base_offset);
            for (_, _, id, content) in &mut batch.records {
                *id = id.or_else(|| self.0.get(&(*content, batch.producer, span)).copied());
            }
        }
    }

    /// Parses stored batches, with the ids of all their records.
    pub(crate) fn show(&self, bytes: &[u8]) -> Vec<FetchedBatch> {
        let mut batches = show(bytes).batches;
        self.fill_in(&mut batches);
        batches
    }
}

/// The parsed records of a partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shown {
    pub batches: Vec<FetchedBatch>,
    pub garbled: Option<String>,
}

/// Parses the records of a partition in a Fetch response.
pub(crate) fn show(mut bytes: &[u8]) -> Shown {
    let mut shown = Shown::default();
    while !bytes.is_empty() {
        match View::parse(bytes) {
            Ok(batch) => {
                bytes = &bytes[batch.bytes().len()..];
                if let Err(why) = show_batch(&batch, &mut shown) {
                    let at = batch.header().base_offset;
                    shown
                        .garbled
                        .get_or_insert_with(|| format!("the batch at offset {at}: {why}"));
                }
            }
            Err(why) => {
                if why != Malformed::Short {
                    shown.garbled.get_or_insert_with(|| why.to_string());
                }
                break;
            }
        }
    }
    shown
}

fn show_batch(batch: &View<'_>, shown: &mut Shown) -> Result<(), Malformed> {
    let header = batch.header();
    let last = shown.batches.push_mut(FetchedBatch {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.partition_leader_epoch,
        producer: Producer::of(header),
        attributes: header.attributes,
        crc_is_valid: batch.crc_is_right(),
        hash: hash(0, batch.bytes()),
        ends: None,
        records: Vec::new(),
    });
    let records = batch.records(DECOMPRESSED_LIMIT)?;
    for record in &records {
        let record = record?;
        if header.is_control() {
            last.ends = match control_kind(record.key) {
                Ok(COMMIT) => Some(true),
                Ok(ABORT) => Some(false),
                _ => None,
            };
        }
        let id = match record.value {
            Some(value) => read_id(value),
            None => record.key.and_then(read_id).or_else(|| {
                let mut headers = record.headers();
                let header = headers.find(|header| header.key == ID_HEADER)?;
                header.value.and_then(read_id)
            }),
        };
        let headers = record.headers().map(|header| (header.key, header.value));
        last.records.push((
            header.offset_of(&record),
            header.timestamp_of(&record),
            id,
            content(record.key, record.value, headers),
        ));
    }
    Ok(())
}

fn key_of(key: Option<&[u8]>, value: Option<&[u8]>) -> Key {
    Key {
        hash: key.map(|key| hash(7, key)),
        tombstone: value.is_none(),
    }
}

/// The hash of a record's key, value and headers.
pub(crate) fn content<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> u64 {
    let part = |state: u64, bytes: Option<&[u8]>| match bytes {
        Some(bytes) => hash(state ^ 1, bytes),
        None => mix(state ^ 2),
    };
    headers.fold(part(part(3, key), value), |state, (key, value)| {
        part(part(state, Some(key)), value)
    })
}

/// Inputs that differ in a single byte never have the same hash.
fn hash(state: u64, bytes: &[u8]) -> u64 {
    let step =
        |state: u64, word: u64| (state.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    let (words, tail) = bytes.as_chunks::<8>();
    let state = words
        .iter()
        .fold(state ^ bytes.len() as u64, |state, word| {
            step(state, u64::from_le_bytes(*word))
        });
    let mut last = [0; 8];
    last[..tail.len()].copy_from_slice(tail);
    mix(step(state, u64::from_le_bytes(last)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recipe(records: u32, bytes: u32, codec: u8) -> Recipe {
        Recipe {
            client: 3,
            op: 77,
            batch: 2,
            records,
            bytes,
            codec,
            time: 1_700_000_000_000,
            keyed: false,
            keys: KEYS,
            producer: Some(Producer::new(9, 1, 40)),
        }
    }

    #[test]
    fn batch_round_trips() {
        for codec in 0..5 {
            for records in [1, 2, 40] {
                let (made, bytes) = make(Draw::new(5), &recipe(records, 5_000, codec));
                let shown = show(&bytes);
                assert_eq!((&shown.garbled, shown.batches.len()), (&None, 1));
                let batch = &shown.batches[0];
                assert!(batch.crc_is_valid);
                assert_eq!(batch.producer, made.producer);
                let records = batch
                    .records
                    .iter()
                    .map(|(_, time, id, _)| (id.unwrap(), *time));
                assert_eq!(records.collect::<Vec<_>>(), made.records);
                let contents = batch.records.iter().map(|record| record.3);
                assert_eq!(contents.collect::<Vec<_>>(), made.contents);
                assert_eq!(made.bytes, bytes.len());
            }
        }
    }

    #[test]
    fn batch_has_the_requested_size() {
        let mut less = 0;
        for bytes in (400..700)
            .chain(8_000..8_400)
            .chain([65_536, 1_048_588, 1_048_589])
        {
            for records in [1, 3] {
                let (made, _) = make(Draw::new(u64::from(bytes)), &recipe(records, bytes, 0));
                less += bytes as usize - made.bytes;
                assert!(made.bytes + 1 >= bytes as usize, "{bytes}: {}", made.bytes);
            }
        }
        assert!(less <= 3, "{less} batches missed their size");
        let (least, _) = make(Draw::new(1), &recipe(2, 0, 0));
        assert!(least.bytes < 200);
    }

    #[test]
    fn corruption_is_detected() {
        let (_, bytes) = make(Draw::new(5), &recipe(3, 500, 0));
        let mut stream = Draw::new(6).stream(Domain::ClientThink, 1);
        for _ in 0..200 {
            let shown = show(&corrupted(&bytes, &mut stream));
            assert!(shown.garbled.is_some() || !shown.batches[0].crc_is_valid);
            assert_ne!(shown.batches[0].hash, show(&bytes).batches[0].hash);
        }
        assert_eq!(show(&bytes[..bytes.len() - 1]), Shown::default());
        let mut other = bytes.to_vec();
        other[16] = 7;
        assert!(show(&other).garbled.is_some());
    }

    #[test]
    fn hash_distinguishes_null_from_empty_and_key_from_value() {
        let none = || std::iter::empty();
        let all = [
            content(None, None, none()),
            content(Some(b""), None, none()),
            content(None, Some(b""), none()),
            content(Some(b"a"), Some(b""), none()),
            content(Some(b""), Some(b"a"), none()),
            content(None, None, [(&b"a"[..], None)].into_iter()),
            content(None, None, [(&b"a"[..], Some(&b""[..]))].into_iter()),
        ];
        assert_eq!(std::collections::BTreeSet::from(all).len(), all.len());
    }
}
