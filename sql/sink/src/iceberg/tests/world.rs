//! A topic, a state topic and a lake, with two oracles:
//!
//! - Each new snapshot has exactly the topic's rows up to the table's offset.
//! - No deleted file is one that the reader of a retained snapshot has opened.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use ottla_operations::units::now_ms;
use ottla_sql_dialect::Format;
use ottla_sql_iceberg::{LiveFile, Table};
use serde_json::{Value, json};

use super::store::{Call, Files, Store};
use crate::iceberg::backfill::without_defaults;
use crate::iceberg::{Definition, IcebergSink, TableLayout, position_of, table_rows};
use crate::{Commit, Error, Targets};

const RECORDS_PER_COMMIT: i64 = 8;

/// The fate of one call of the store.
pub enum Fate {
    Succeeds,
    Fails,
    LosesResponse,
}

#[derive(Clone, Default)]
pub struct State {
    /// It fences earlier owners.
    epoch: u32,
    pub last: Option<Commit>,
    pub offset: i64,
    /// The files of each snapshot, by its id.
    needed: BTreeMap<i64, BTreeSet<String>>,
}

#[derive(Clone, Default)]
pub struct World {
    pub seed: u64,
    pub is_keyed: bool,
    /// Whether the query continues from the offset of its state, instead of that of the table.
    pub is_stateful: bool,
    /// The type of a further column, which has the offset too.
    pub price: Option<DataType>,
    pub files: Arc<Mutex<Files>>,
    pub state: Arc<Mutex<State>>,
}

impl World {
    /// A copy that shares nothing.
    pub fn fork(&self) -> World {
        World {
            files: Arc::new(Mutex::new(self.files.lock().unwrap().clone())),
            state: Arc::new(Mutex::new(self.state.lock().unwrap().clone())),
            ..self.clone()
        }
    }

    /// The key of a record, and whether it is a tombstone.
    fn record(&self, offset: i64) -> (i64, bool) {
        let mut random = fastrand::Rng::with_seed(self.seed << 32 | offset as u64);
        match self.is_keyed {
            true => (random.i64(0..30), random.u8(..5) == 0),
            false => (offset, false),
        }
    }

    pub fn results(&self, start: i64) -> RecordBatch {
        let offsets = start..start + RECORDS_PER_COMMIT;
        let (keys, tombstones): (Vec<_>, Vec<_>) =
            offsets.clone().map(|it| self.record(it)).unzip();
        let offsets: ArrayRef = Arc::new(Int64Array::from_iter_values(offsets));
        let prices = self.price.as_ref().map(|it| cast(&offsets, it).unwrap());
        let mut columns = vec![
            ("key", Arc::new(Int64Array::from(keys)) as ArrayRef),
            ("offset", offsets),
        ];
        columns.extend(prices.map(|it| ("price", it)));
        columns.push(("tombstone", Arc::new(BooleanArray::from(tombstones))));
        RecordBatch::try_from_iter(columns).unwrap()
    }

    pub fn definition(&self) -> Definition {
        let properties = [
            ("ottla.max-snapshots", "2"),
            ("write.metadata.previous-versions-max", "1"),
        ];
        let table = ottla_sql_iceberg::Definition {
            columns: table_rows(&self.results(0))
                .unwrap()
                .0
                .schema()
                .fields()
                .clone(),
            keys: Vec::from_iter(self.is_keyed.then(|| "key".to_owned())),
            partitioned_by: None,
            // An update can move a key to another partition.
            default_partitioning: if self.is_keyed {
                "bucket(2, offset)"
            } else {
                "none"
            }
            .into(),
            properties: properties.map(|it| (it.0.into(), it.1.into())).into(),
            new_names: BTreeMap::new(),
            backfill: without_defaults(Format::Json, false),
        };
        Definition {
            target: "lake".into(),
            table: "t".into(),
            id: "first".into(),
            layout: TableLayout {
                table,
                is_stateless: !self.is_stateful,
            },
            resets: false,
            succeeds: None,
            skips_gaps: false,
            topic_ids: BTreeMap::new(),
            max_index_bytes: 1 << 20,
            query: json!(null),
            reread: None,
            report: |_| {},
        }
    }

    /// The key and the content of the latest metadata file.
    pub fn metadata(&self) -> (String, Value) {
        let files = self.files.lock().unwrap();
        let versions = files.iter().filter(|it| it.0.ends_with(".metadata.json"));
        let (key, json) = versions.max_by_key(|it| (it.0.len(), it.0)).unwrap();
        (key.clone(), serde_json::from_slice(json).unwrap())
    }

    /// Edits the metadata in place, as another engine's commit would.
    pub fn edit(&self, edit: impl FnOnce(&mut Value)) {
        let (key, mut metadata) = self.metadata();
        edit(&mut metadata);
        self.files
            .lock()
            .unwrap()
            .insert(key, metadata.to_string().into());
    }

    /// The first oracle. Returns the table's offset.
    pub fn check_rows(&self) -> i64 {
        let opened = Arc::new(Mutex::new(BTreeSet::new()));
        let log = opened.clone();
        let hook = move |_, key: &str, effect: &mut dyn FnMut()| {
            log.lock().unwrap().insert(key.to_owned());
            effect();
            true
        };
        let store = Store {
            files: self.files.clone(),
            hook: Box::new(hook),
        };
        let mut table = Table::load(&store.into_catalog(), "t").unwrap().unwrap();
        opened.lock().unwrap().clear();
        let mut found = Vec::new();
        for file in LiveFile::all(&mut table).unwrap() {
            let read = file.read(&table, &table.schema(), &mut |rows, _| {
                let column = |index| {
                    rows.column(index)
                        .as_primitive::<Int64Type>()
                        .values()
                        .to_vec()
                };
                if let Some(prices) = rows.column_by_name("price") {
                    assert_eq!(&cast(prices, &DataType::Int64).unwrap(), rows.column(1));
                }
                found.extend(column(0).into_iter().zip(column(1)));
                Ok(())
            });
            read.unwrap();
        }
        found.sort_unstable();
        let position = position_of(&mut table).unwrap().unwrap();
        let end = position.offsets.get("topic").map_or(0, |it| it[0]);
        let mut expected = BTreeMap::new();
        for offset in 0..end {
            match self.record(offset) {
                (key, true) => expected.remove(&key),
                (key, false) => expected.insert(key, offset),
            };
        }
        assert_eq!(found, Vec::from_iter(expected));
        let id = self.metadata().1["current-snapshot-id"].as_i64().unwrap();
        self.state
            .lock()
            .unwrap()
            .needed
            .insert(id, opened.lock().unwrap().clone());
        end
    }

    fn after(&self, call: Call, key: &str) {
        if call == Call::Delete {
            for snapshot in self.metadata().1["snapshots"].as_array().unwrap() {
                let id = snapshot["snapshot-id"].as_i64().unwrap();
                assert!(
                    !self.state.lock().unwrap().needed[&id].contains(key),
                    "snapshot {id} needs {key}"
                );
            }
        } else if call == Call::Write
            && key.ends_with(".metadata.json")
            && let Some(id) = self.metadata().1["current-snapshot-id"].as_i64()
            && !self.state.lock().unwrap().needed.contains_key(&id)
        {
            self.check_rows();
        }
    }

    pub fn targets(&self, fate: impl Fn(Call) -> Fate + Send + Sync + 'static) -> Targets {
        let world = self.clone();
        let hook = move |call, key: &str, effect: &mut dyn FnMut()| {
            let fate = fate(call);
            if !matches!(fate, Fate::Fails) {
                effect();
                world.after(call, key);
            }
            matches!(fate, Fate::Succeeds)
        };
        let store = Store {
            files: self.files.clone(),
            hook: Box::new(hook),
        };
        let mut targets =
            Targets::single("lake", Some("/unused"), None, 1, Duration::ZERO).unwrap();
        targets.by_name.get_mut("lake").unwrap().catalog = store.into_catalog();
        targets
    }

    /// One owner's run, as the worker drives it. It ends early if a later one has fenced it.
    pub fn own(
        &self,
        definition: Definition,
        targets: &Targets,
        commits: usize,
    ) -> Result<(), Error> {
        self.state.lock().unwrap().epoch += 1;
        let State {
            epoch,
            last,
            mut offset,
            ..
        } = self.state.lock().unwrap().clone();
        let table = definition.load(targets, last.as_ref())?;
        let mut sink = IcebergSink::start(targets, definition, table, last.as_ref())?;
        if !self.is_stateful {
            offset = sink.position().offsets.get("topic").map_or(0, |it| it[0]);
        }
        if commits == 0 {
            sink.maintain(now_ms())?;
        }
        for _ in 0..commits {
            sink.write(&self.results(offset))?;
            offset += RECORDS_PER_COMMIT;
            let commit = sink
                .stage(&[("topic".to_owned(), vec![offset])].into())?
                .unwrap();
            let mut state = self.state.lock().unwrap();
            if state.epoch != epoch {
                return Ok(());
            }
            state.last = Some(Commit::decode(&commit.encode()).unwrap());
            state.offset = offset;
            drop(state);
            sink.publish(&commit)?;
            sink.maintain(now_ms())?;
        }
        Ok(())
    }

    /// An owner without faults.
    pub fn run(&self, commits: usize) -> Result<(), Error> {
        self.own(
            self.definition(),
            &self.targets(|_| Fate::Succeeds),
            commits,
        )
    }

    /// The manifests and Parquet files that no retained snapshot needs.
    pub fn garbage(&self) -> Vec<String> {
        let mut keys: Vec<String> = self.files.lock().unwrap().keys().cloned().collect();
        keys.retain(|it| it.ends_with(".avro") || it.ends_with(".parquet"));
        for snapshot in self.metadata().1["snapshots"].as_array().unwrap() {
            let needed =
                &self.state.lock().unwrap().needed[&snapshot["snapshot-id"].as_i64().unwrap()];
            keys.retain(|it| !needed.contains(it));
        }
        keys
    }
}
