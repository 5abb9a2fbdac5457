//! Deletes rows by key. PyIceberg cannot read equality deletes, so an index finds their positions.
//!
//! The index is a cache of the table's key columns. It reads a data file again whenever that file's
//! deletes are not the ones that it expects, so it follows compactions, other engines' commits and
//! commits whose outcome was unknown.
//!
//! A data file has one delete file, which each later deletion replaces.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;

use crate::error::{Error, Result};
use crate::format::DataFile;
use crate::rows::{Digest, ParquetReader, digests, encode_deletes};
use crate::scan::LiveFile;
use crate::snapshot::Change;
use crate::table::Table;

/// The keys of about this many rows are read concurrently, and wait in memory for their insertion.
const ROUND_ROWS: i64 = 2_000_000;
/// Maps grow by doubling. With many small ones, that needs little additional memory.
const SHARDS: usize = 256;

#[derive(Clone, Copy)]
struct Place {
    /// The number of an [`Indexed`] file. The place is obsolete if no file has that number.
    file: u32,
    row: u32,
}

struct Indexed {
    number: u32,
    /// The locations of the delete files whose rows the index omits.
    deletes: BTreeSet<String>,
    /// Those rows, in ascending order. With them, a deletion need not read the files.
    deleted: Vec<i64>,
}

/// The position of each key of a table.
pub struct KeyIndex {
    keys: SchemaRef,
    max_bytes: usize,
    places: Vec<HashMap<Digest, Place>>,
    /// The further rows of keys that another engine has duplicated.
    duplicates: HashMap<Digest, Vec<Place>>,
    /// By location.
    files: HashMap<String, Indexed>,
    next_number: u32,
}

fn delete_locations(file: &LiveFile) -> BTreeSet<String> {
    file.deletes
        .iter()
        .map(|it| it.file.location.clone())
        .collect()
}

/// The key and the position of each live row of a file, and the positions of its other rows.
struct FileKeys {
    keys: Vec<(Digest, u32)>,
    deleted: Vec<i64>,
}

fn read_keys(table: &Table, file: &LiveFile, columns: &SchemaRef) -> Result<FileKeys> {
    let too_many = |_| Error::corrupt(&file.file().location, "it has too many rows");
    let deleted = file.deleted(table)?;
    let mut keys = Vec::new();
    file.read_except(table, columns, &deleted, &mut |rows, positions| {
        for (key, position) in digests(rows.columns())?.into_iter().zip(positions) {
            keys.push((key, u32::try_from(*position).map_err(too_many)?));
        }
        Ok(())
    })?;
    Ok(FileKeys { keys, deleted })
}

fn write_deletes(table: &Table, file: &DataFile, positions: &[i64]) -> Result<DataFile> {
    let bytes = encode_deletes(&file.location, positions, table.compression()?)?;
    let deletes = table.write_file(file.spec_id, file.partition.clone(), bytes)?;
    assert_eq!(deletes.referenced.as_ref(), Some(&file.location));
    Ok(deletes)
}

impl KeyIndex {
    /// An index of the columns `keys`, which fills on its first use.
    pub fn new(keys: SchemaRef, max_bytes: usize) -> KeyIndex {
        KeyIndex {
            keys,
            max_bytes,
            places: vec![HashMap::new(); SHARDS],
            duplicates: HashMap::new(),
            files: HashMap::new(),
            next_number: 0,
        }
    }

    /// The key columns.
    pub fn keys(&self) -> &SchemaRef {
        &self.keys
    }

    /// The memory in use, in bytes.
    pub fn size(&self) -> usize {
        let slots: usize = self.places.iter().map(|it| it.capacity() * 8 / 7).sum();
        let deleted: usize = self.files.values().map(|it| it.deleted.len()).sum();
        slots * (size_of::<(Digest, Place)>() + 1) + deleted * size_of::<i64>()
    }

    /// Adds to `change` the deletion of the rows whose keys the Parquet file `location` has.
    pub fn delete(&mut self, table: &mut Table, location: &str, change: &mut Change) -> Result {
        let bytes = table.storage().read(location)?;
        let whole = |_| Ok(bytes.clone());
        let reader = ParquetReader::open(location, bytes.len() as u64, true, &whole, None)?;
        let mut keys = Vec::new();
        reader.read(&self.keys, &|_| true, &mut |rows, _| {
            keys.extend(digests(rows.columns())?);
            Ok(())
        })?;
        let live = LiveFile::all(table)?;
        self.follow(table, &live)?;
        let mut positions: BTreeMap<u32, Vec<i64>> = BTreeMap::new();
        for key in &keys {
            let first = self.places[usize::from(key[0])].remove(key);
            for place in self
                .duplicates
                .remove(key)
                .into_iter()
                .flatten()
                .chain(first)
            {
                positions
                    .entry(place.file)
                    .or_default()
                    .push(place.row.into());
            }
        }
        // These files have lost keys, so after an error they must not count as indexed.
        let changed = self
            .files
            .extract_if(|_, it| positions.contains_key(&it.number));
        let mut changed: HashMap<String, Indexed> = changed.collect();
        let mut thinned = Vec::new();
        for live in &live {
            let file = live.file();
            let Some(mut indexed) = changed.remove(&file.location) else {
                continue;
            };
            indexed.deleted.extend(&positions[&indexed.number]);
            indexed.deleted.sort_unstable();
            assert!(
                indexed.deleted.is_sorted_by(|a, b| a < b),
                "the index has no deleted row"
            );
            for replaced in live.own_deletes() {
                indexed.deletes.remove(&replaced.location);
                change.removed.insert(replaced.location.clone());
            }
            match indexed.deleted.len() as i64 == file.rows {
                true => _ = change.removed.insert(file.location.clone()),
                false => thinned.push((file, indexed)),
            }
        }
        let written = table.storage().for_small(&thinned, |(file, indexed)| {
            write_deletes(table, file, &indexed.deleted)
        })?;
        for ((file, mut indexed), deletes) in thinned.into_iter().zip(written) {
            indexed.deletes.insert(deletes.location.clone());
            change.added.push(deletes);
            self.files.insert(file.location.clone(), indexed);
        }
        Ok(())
    }

    /// Some columns of the rows that have these keys, in any order.
    pub fn find(
        &mut self,
        table: &mut Table,
        keys: &[Digest],
        columns: &SchemaRef,
    ) -> Result<Vec<RecordBatch>> {
        let live = LiveFile::all(table)?;
        self.follow(table, &live)?;
        let mut positions: HashMap<u32, Vec<i64>> = HashMap::new();
        for place in keys
            .iter()
            .filter_map(|it| self.places[usize::from(it[0])].get(it))
        {
            positions
                .entry(place.file)
                .or_default()
                .push(place.row.into());
        }
        let mut reads = Vec::new();
        for file in &live {
            if let Some(mut rows) = positions.remove(&self.files[&file.file().location].number) {
                rows.sort_unstable();
                reads.push((file, rows));
            }
        }
        let found = table
            .storage()
            .for_large(&reads, |(file, rows)| file.read_at(table, columns, rows))?;
        Ok(found.into_iter().flatten().collect())
    }

    fn follow(&mut self, table: &Table, live: &[LiveFile]) -> Result {
        let expected: HashMap<_, _> = live
            .iter()
            .map(|it| (&it.file().location, delete_locations(it)))
            .collect();
        self.files
            .retain(|location, it| expected.get(location) == Some(&it.deletes));
        let mut numbers: HashSet<u32> = self.files.values().map(|it| it.number).collect();
        let unknown = live
            .iter()
            .filter(|it| !self.files.contains_key(&it.file().location));
        let mut unknown = unknown.collect::<Vec<_>>().into_iter().peekable();
        while unknown.peek().is_some() {
            let mut rows = 0;
            let mut round = Vec::new();
            while let Some(file) = unknown.next_if(|_| rows < ROUND_ROWS) {
                rows += file.file().rows;
                round.push(file);
            }
            let read = table
                .storage()
                .for_small(&round, |it| read_keys(table, it, &self.keys))?;
            for (file, FileKeys { keys, deleted }) in round.into_iter().zip(read) {
                let number = self.next_number;
                self.next_number += 1;
                numbers.insert(number);
                for (key, row) in keys {
                    let earlier =
                        self.places[usize::from(key[0])].insert(key, Place { file: number, row });
                    if let Some(earlier) = earlier.filter(|it| numbers.contains(&it.file)) {
                        self.duplicates.entry(key).or_default().push(earlier);
                    }
                }
                let deletes = delete_locations(file);
                let indexed = Indexed {
                    number,
                    deletes,
                    deleted,
                };
                self.files.insert(file.file().location.clone(), indexed);
            }
            self.check_size(table)?;
        }
        Ok(())
    }

    fn check_size(&self, table: &Table) -> Result {
        if self.size() <= self.max_bytes {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "the index of the keys of table {} exceeds {} bytes: raise --max-query-memory",
            table.name(),
            self.max_bytes
        )))
    }
}
