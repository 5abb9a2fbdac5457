//! The commit protocol on a real directory, with owners that crash, freeze and meet outages.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use datafusion::arrow::array::{AsArray, BooleanArray, Int64Array};
use datafusion::arrow::datatypes::Int64Type;
use ottla_machine::{ObjectStore, StoreFault, StoreResult};
use ottla_sql_dialect::{ROW_TIME, TOMBSTONE};
use ottla_store::MovingStore;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use tempfile::TempDir;

use super::*;
use crate::targets::Args;

const DAY_MS: i64 = 86_400_000;

/// Rows whose times are spread over `days` days.
fn rows(ids: impl Iterator<Item = i64> + Clone, days: i64) -> RecordBatch {
    let times = Int64Array::from_iter_values(ids.clone().map(|id| id % days * DAY_MS));
    let tombstones = BooleanArray::from(vec![false; times.len()]);
    RecordBatch::try_from_iter([
        ("ID", Arc::new(Int64Array::from_iter_values(ids)) as _),
        (ROW_TIME, Arc::new(times) as _),
        (TOMBSTONE, Arc::new(tombstones) as _),
    ])
    .unwrap()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    let paths = entries.map(|it| it.unwrap().path());
    paths
        .flat_map(|it| if it.is_dir() { files(&it) } else { vec![it] })
        .collect()
}

struct Lake {
    dir: TempDir,
    targets: Targets,
}

impl Lake {
    fn new(roll_bytes: usize) -> Lake {
        let dir = TempDir::new().unwrap();
        let args = Args {
            targets: vec![format!("lake={}", dir.path().display())],
            iceberg_catalogs: Vec::new(),
            sink_roll_size: roll_bytes,
            sink_roll_interval: Duration::from_secs(1),
        };
        let targets = Targets::open(&args).unwrap();
        Lake { dir, targets }
    }

    fn sink(&self, owner: u64) -> Sink {
        let schema = rows(0..0, 1).schema();
        let definition = Definition {
            target: "lake",
            table: "shop.orders",
            id: "q",
            schema: &schema,
        };
        Sink::new(&self.targets, definition, owner).unwrap()
    }

    async fn recover(&self, owner: u64, last: Option<&Commit>) -> Sink {
        let mut sink = self.sink(owner);
        assert_eq!(sink.publish(last).await, Ok(None));
        sink
    }

    /// The ids in all files of the table, each of which must be complete.
    fn ids(&self) -> Vec<i64> {
        let mut ids = Vec::new();
        for path in files(&self.dir.path().join("shop")) {
            let reader = ParquetRecordBatchReaderBuilder::try_new(File::open(path).unwrap());
            for batch in reader.unwrap().build().unwrap().map(Result::unwrap) {
                assert_eq!(batch.num_columns(), 2);
                ids.extend(batch.column(0).as_primitive::<Int64Type>().values());
            }
        }
        ids.sort_unstable();
        ids
    }

    fn staged(&self) -> usize {
        files(&self.dir.path().join("_staging")).len()
    }
}

async fn stage(sink: &mut Sink, batch: RecordBatch) -> Commit {
    sink.write(&batch, Instant::now()).unwrap();
    sink.stage().await.unwrap().unwrap()
}

#[tokio::test]
async fn rows_appear_by_day_only_after_publication() {
    let lake = Lake::new(1 << 20);
    let mut sink = lake.recover(5, None).await;
    assert_eq!(sink.stage().await, Ok(None));
    let commit = stage(&mut sink, rows(0..4, 2)).await;
    assert_eq!((lake.ids(), lake.staged()), (vec![], 2));
    assert_eq!(sink.publish(Some(&commit)).await, Ok(None));
    assert_eq!((lake.ids(), lake.staged()), (vec![0, 1, 2, 3], 0));
    let path = "shop/orders/ROWDATE=1970-01-02/part-q-0000000001-5.parquet";
    assert!(lake.dir.path().join(path).exists());
}

#[tokio::test]
async fn frozen_owner_neither_restores_deleted_files_nor_deletes_those_of_its_successor() {
    let lake = Lake::new(1 << 20);
    let first = stage(&mut lake.recover(9, None).await, rows(0..2, 1)).await;
    let mut frozen = lake.sink(10);
    let second = stage(&mut lake.recover(100, Some(&first)).await, rows(2..4, 1)).await;
    fs::remove_dir_all(lake.dir.path().join("shop")).unwrap();
    let warning = frozen.publish(Some(&first)).await.unwrap().unwrap();
    assert!(warning.contains("lacks 1 of the files"), "{warning}");
    stage(&mut frozen, rows(2..9, 1)).await;
    lake.recover(101, Some(&second)).await;
    assert_eq!((lake.ids(), lake.staged()), (vec![2, 3], 0));
}

#[tokio::test]
async fn nothing_is_written_or_staged_before_the_last_commit_is_published() {
    let lake = Lake::new(1 << 20);
    let mut sink = lake.sink(1);
    assert!(sink.write(&rows(0..1, 1), Instant::now()).is_err());
    sink.publish(None).await.unwrap();
    stage(&mut sink, rows(0..1, 1)).await;
    assert_eq!(sink.stage().await, Err(out_of_order("stage")));
    assert_eq!(sink.publish(None).await, Err(out_of_order("publish")));
}

#[tokio::test]
async fn sink_is_due_by_time_size_or_days() {
    let (lake, now) = (Lake::new(3 << 20), Instant::now());
    let mut sink = lake.recover(1, None).await;
    sink.write(&rows(0..0, 1), now).unwrap();
    assert!(sink.is_empty() && !sink.is_due(now + Duration::from_secs(9)));
    sink.write(&rows(0..999, 999), now).unwrap();
    assert!(!sink.is_due(now) && sink.is_due(now + Duration::from_secs(1)));
    // A writer for each day would take over 50 MB.
    assert!(sink.buffered_bytes() < 1 << 20, "{}", sink.buffered_bytes());
    sink.write(&rows(999..1000, 1000), now).unwrap();
    assert!(sink.is_due(now));

    let (mut sink, mut count) = (lake.recover(2, None).await, 0);
    while !sink.is_due(now) {
        sink.write(&rows(count..count + 10_000, 1), now).unwrap();
        count += 10_000;
    }
    assert!((3 << 20..6 << 20).contains(&sink.buffered_bytes()));
    let commit = sink.stage().await.unwrap();
    assert!(sink.buffered_bytes() == 0 && !sink.is_due(now));
    sink.publish(commit.as_ref()).await.unwrap();
    assert_eq!(lake.ids(), Vec::from_iter(0..count));
}

/// A store in which a quarter of the calls fail, before or after they take effect.
struct Faulty {
    store: Arc<dyn MovingStore>,
    random: AtomicU64,
}

impl Faulty {
    fn below(&self, limit: u64) -> u64 {
        let last = self.random.load(Ordering::Relaxed);
        let next = last.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.random.store(next, Ordering::Relaxed);
        (next >> 33) % limit
    }

    fn run<T>(&self, call: impl FnOnce() -> Result<T, StoreFault>) -> Result<T, StoreFault> {
        let fault = Err(StoreFault::Unknown("injected".into()));
        match self.below(8) {
            0 => fault,
            1 => call().and(fault),
            _ => call(),
        }
    }
}

impl ObjectStore for Faulty {
    fn perform(&self, op: StoreOp) -> StoreResult {
        self.run(|| self.store.perform(op))
    }
}

impl MovingStore for Faulty {
    fn move_object(&self, from: &str, to: &str) -> Result<bool, StoreFault> {
        self.run(|| self.store.move_object(from, to))
    }
}

/// A worker that may have been fenced.
struct Owner {
    sink: Sink,
    commit: Option<Commit>,
    next_id: i64,
}

#[tokio::test]
async fn interleaved_owners_publish_each_committed_row_once() {
    for seed in 0..3 {
        let mut lake = Lake::new(1 << 20);
        let target = lake.targets.by_name.get_mut("lake").unwrap();
        let (store, random) = (target.store.clone().unwrap(), AtomicU64::new(seed));
        let faulty = Arc::new(Faulty { store, random });
        target.store = Some(faulty.clone());
        // The state topic: the last commit, and the input offset.
        let (mut last, mut committed) = (None, 0);
        let mut owners: Vec<Owner> = Vec::new();
        for step in 0..100 {
            if owners.is_empty() || faulty.below(10) == 0 {
                let (sink, commit, next_id) = (lake.sink(step), last.clone(), committed);
                owners.push(Owner {
                    sink,
                    commit,
                    next_id,
                });
            }
            let age = faulty.below(8).saturating_sub(5) as usize;
            let index = (owners.len() - 1).saturating_sub(age);
            let (is_fenced, owner) = (index + 1 < owners.len(), &mut owners[index]);
            let result = match owner.sink.state {
                State::Unpublished => {
                    let warning = owner.sink.publish(owner.commit.as_ref()).await;
                    warning.map(|it| assert_eq!(it, None))
                }
                State::Open if owner.sink.is_empty() => {
                    owner.next_id += 3;
                    owner
                        .sink
                        .write(&rows(owner.next_id - 3..owner.next_id, 2), Instant::now())
                }
                _ => match owner.sink.stage().await {
                    // Its transaction fails, so it stops.
                    Ok(_) if is_fenced => {
                        owners.remove(index);
                        Ok(())
                    }
                    staged => staged.map(|commit| {
                        (last, committed) = (commit.clone(), owner.next_id);
                        owner.commit = commit;
                    }),
                },
            };
            assert!(!matches!(result, Err(Error::Fatal(_))), "{result:?}");
            let ids = lake.ids();
            assert!(ids.is_sorted_by(|a, b| a < b), "seed {seed}: {ids:?}");
            assert!(ids.last() < Some(&committed), "seed {seed}: {ids:?}");
        }
        let mut sink = lake.sink(100);
        while let Err(Error::Store(_)) = sink.publish(last.as_ref()).await {}
        assert!(9 < committed, "seed {seed}");
        assert_eq!((lake.ids(), lake.staged()), ((0..committed).collect(), 0));
    }
}
