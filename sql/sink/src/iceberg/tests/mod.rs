//! Commits and maintenance, with a fault at each call of the store.

mod store;
mod world;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use datafusion::arrow::datatypes::DataType;
use serde_json::{Value, json};

use self::store::Call;
use self::world::{Fate, World};
use super::{Definition, Era, IcebergSink, Skipped};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Crash,
    LostResponse,
    /// The call waits while a successor makes this many commits.
    Freeze(usize),
}

/// Runs one commit with its maintenance, and returns false if it has fewer steps than `step`.
fn run_with(world: &World, fault: Fault, step: usize, includes_reads: bool) -> bool {
    let steps = Arc::new(AtomicUsize::new(0));
    let counter = steps.clone();
    let successor = world.clone();
    let targets = world.targets(move |call| {
        if !includes_reads && matches!(call, Call::Read | Call::List) {
            return Fate::Succeeds;
        }
        let current = counter.fetch_add(1, Relaxed);
        match fault {
            Fault::Crash if step <= current => return Fate::Fails,
            Fault::LostResponse if step == current => return Fate::LosesResponse,
            Fault::Freeze(commits) if step == current => successor.run(commits).unwrap(),
            _ => {}
        }
        Fate::Succeeds
    });
    let result = world.own(world.definition(), &targets, 1);
    if !matches!(fault, Fault::Freeze(_)) {
        assert!(!matches!(result, Err(crate::Error::Fatal(_))), "{result:?}");
    }
    step < steps.load(Relaxed)
}

/// A table whose next commit is followed by an expiry, a sweep and a compaction.
fn before_compaction(seed: u64, is_keyed: bool) -> World {
    let mut world = World {
        seed,
        is_keyed,
        ..World::default()
    };
    world.run(3).unwrap();
    for _ in 0..10 {
        let next = world.fork();
        next.run(1).unwrap();
        if next.metadata().1["snapshots"]
            .as_array()
            .unwrap()
            .last()
            .unwrap()["summary"]["operation"]
            == "replace"
        {
            return world;
        }
        world = next;
    }
    panic!("the table is never compacted");
}

/// It crashes before each write and deletion, and the seed adds other faults. With a seed in
/// `OTTLA_ICEBERG_SEED`, each call gets every fault.
fn check_every_step(start: impl Fn(u64) -> World) {
    let chosen = std::env::var("OTTLA_ICEBERG_SEED")
        .ok()
        .map(|it| it.parse().unwrap());
    let seed = chosen.unwrap_or(1);
    let mut random = fastrand::Rng::with_seed(seed);
    let start = start(seed);
    for step in 0.. {
        for fault in [
            Fault::Crash,
            Fault::LostResponse,
            Fault::Freeze(0),
            Fault::Freeze(2),
        ] {
            if chosen.is_none() && fault != Fault::Crash && 0 < random.u8(..3) {
                continue;
            }
            println!("seed {seed}, step {step}: {fault:?}");
            let world = start.fork();
            if !run_with(&world, fault, step, chosen.is_some()) {
                assert!(10 < step);
                return;
            }
            world.run(1).unwrap();
            let committed = world.state.lock().unwrap().offset;
            assert_eq!(world.check_rows(), committed);
            assert_eq!(world.garbage(), [""; 0]);
        }
    }
}

#[test]
fn first_commit_survives_a_fault_at_every_step() {
    check_every_step(|seed| World {
        seed,
        ..World::default()
    });
}

#[test]
fn appends_and_maintenance_survive_a_fault_at_every_step() {
    check_every_step(|seed| World {
        is_stateful: true,
        ..before_compaction(seed, false)
    });
}

/// A table with deleted rows, whose writer has got another type.
fn before_conversion(seed: u64) -> World {
    let world = World {
        seed,
        is_keyed: true,
        price: Some(DataType::Int64),
        ..World::default()
    };
    world.run(2).unwrap();
    World {
        price: Some(DataType::Float64),
        ..world
    }
}

#[test]
fn conversion_survives_a_fault_at_every_step() {
    check_every_step(before_conversion);
}

#[test]
fn batches_of_a_converted_file_share_one_read_of_the_topic() {
    let mut world = World {
        price: Some(DataType::Int64),
        ..World::default()
    };
    let targets = world.targets(|_| Fate::Succeeds);
    let table = world.definition().load(&targets, None).unwrap();
    let mut sink = IcebergSink::start(&targets, world.definition(), table, None).unwrap();
    let mut end = 0;
    while end < 10_000 {
        let results = world.results(end);
        sink.write(&results).unwrap();
        end += results.num_rows() as i64;
    }
    let commit = sink.stage(&[("topic".to_owned(), vec![end])].into());
    sink.publish(&commit.unwrap().unwrap()).unwrap();

    world.price = Some(DataType::Utf8);
    let mut table = world.definition().load(&targets, None).unwrap();
    let sizes = std::sync::Mutex::new(Vec::new());
    let layout = world.definition().layout.table;
    let notes = layout.adapt(
        &mut table,
        &|rows, _, _| {
            sizes.lock().unwrap().push(rows.num_rows());
            Ok(rows)
        },
        |_| {},
    );
    notes.unwrap();
    assert_eq!(*sizes.lock().unwrap(), [10_000]);
    assert_eq!(world.check_rows(), end);
}

#[test]
fn upserts_and_maintenance_survive_a_fault_at_every_step() {
    check_every_step(|seed| before_compaction(seed, true));
}

#[test]
fn table_stays_small_and_keeps_a_tagged_snapshot() {
    let world = World {
        is_keyed: true,
        ..World::default()
    };
    world.run(2).unwrap();
    let tagged = world.metadata().1["current-snapshot-id"].clone();
    world.edit(|it| {
        it["refs"]["audit"] = json!({"type": "tag", "snapshot-id": tagged});
        it["refs"]["brief"] = json!({"type": "tag", "snapshot-id": tagged, "max-ref-age-ms": 1});
    });
    world.run(30).unwrap();
    assert_eq!(world.metadata().1["snapshots"][0]["snapshot-id"], tagged);
    assert_eq!(world.metadata().1["refs"]["brief"], Value::Null);
    let files = world.files.lock().unwrap().len();
    assert!(files < 60, "{files}");
}

#[test]
fn table_that_is_never_compacted_gets_an_empty_snapshot_for_its_history() {
    let world = World::default();
    let mut definition = world.definition();
    definition.layout.table.properties = [("ottla.maintenance".into(), "false".into())].into();
    let last_operation_after = |commits| {
        let targets = world.targets(|_| Fate::Succeeds);
        world.own(definition.clone(), &targets, commits).unwrap();
        let snapshots = world.metadata().1["snapshots"].take();
        snapshots.as_array().unwrap().last().unwrap()["summary"]["operation"].clone()
    };
    last_operation_after(20);
    assert_eq!(last_operation_after(0), "append");
    world.edit(|it| {
        it["snapshots"][0]["timestamp-ms"] =
            json!(it["last-updated-ms"].as_i64().unwrap() - 3_600_000)
    });
    assert_eq!(last_operation_after(0), "replace");
    assert_eq!(world.check_rows(), 160);
}

#[test]
fn rows_of_a_quiet_time_get_a_snapshot_for_the_history() {
    let world = World::default();
    let mut definition = world.definition();
    definition.layout.table.properties = [("ottla.maintenance".into(), "false".into())].into();
    let run = |commits| {
        let targets = world.targets(|_| Fate::Succeeds);
        world.own(definition.clone(), &targets, commits).unwrap();
    };
    run(1);
    world.edit(|it| {
        for snapshot in it["snapshots"].as_array_mut().unwrap() {
            snapshot["timestamp-ms"] =
                json!(snapshot["timestamp-ms"].as_i64().unwrap() - 7_200_000);
        }
    });
    run(1);
    let snapshots = world.metadata().1["snapshots"].take();
    let [_claim, first, empty, _second] = &snapshots.as_array().unwrap()[..] else {
        panic!("{snapshots}");
    };
    assert_eq!(empty["summary"]["operation"], "replace");
    assert_eq!(
        empty["summary"]["ottla.offsets"],
        first["summary"]["ottla.offsets"]
    );
}

#[test]
fn queries_in_files_move_into_the_metadata() {
    let world = World::default();
    world.run(1).unwrap();
    let location = |name| format!("s3://lake/t/_ottla/{name}.json");
    for (name, query, previous) in [
        ("a", json!("old"), None),
        ("b", json!(null), Some(location("a"))),
    ] {
        let era = json!({"query": query, "start": {}, "previous": previous});
        let mut files = world.files.lock().unwrap();
        files.insert(format!("t/_ottla/{name}.json"), era.to_string().into());
    }
    world.edit(|it| {
        it["properties"]["ottla.history"] = json!(location("b"));
        it["properties"]
            .as_object_mut()
            .unwrap()
            .remove("ottla.queries");
    });
    world.run(0).unwrap();
    world
        .files
        .lock()
        .unwrap()
        .retain(|key, _| !key.contains("_ottla"));
    let targets = world.targets(|_| Fate::Succeeds);
    let table = world.definition().load(&targets, None).unwrap();
    let eras = Era::all(&table, &table.latest_position().unwrap()).unwrap();
    let queries: Vec<Value> = eras.into_iter().map(|it| it.query).collect();
    assert_eq!(queries, [json!("old"), json!(null)]);
}

#[test]
fn stateful_sink_stops_if_the_table_or_its_state_goes_back_in_time() {
    let world = World {
        is_stateful: true,
        ..World::default()
    };
    world.run(1).unwrap();
    let backup = world.fork();
    world.run(2).unwrap();
    let error = |world: World| world.fork().run(1).unwrap_err().to_string();
    assert!(
        error(World {
            files: backup.files,
            ..world.clone()
        })
        .contains("has only 1 of the sink's 3 commits")
    );
    let stale = world.fork();
    stale.state.lock().unwrap().last = backup.state.lock().unwrap().last.clone();
    assert!(error(stale).contains("has 3 commits, and this worker knows of 1"));
    let rolled_back = world.fork();
    rolled_back.edit(roll_back);
    assert!(error(rolled_back).contains("was rolled back"));
    assert!(
        error(World {
            files: Arc::default(),
            ..world
        })
        .contains("has disappeared")
    );
}

#[test]
fn only_a_reset_takes_a_table_from_its_sink() {
    let world = World::default();
    world.run(2).unwrap();
    let second = World {
        files: world.files.clone(),
        ..world.fork()
    };
    second.state.lock().unwrap().last = None;
    second.state.lock().unwrap().offset = 0;
    let targets = second.targets(|_| Fate::Succeeds);
    let run = |resets| {
        second.own(
            Definition {
                id: "second".into(),
                resets,
                ..world.definition()
            },
            &targets,
            1,
        )
    };
    assert!(
        run(false)
            .unwrap_err()
            .to_string()
            .contains("another sink or engine")
    );
    run(true).unwrap();
    assert_eq!(second.check_rows(), 8);
    assert!(
        world
            .run(1)
            .unwrap_err()
            .to_string()
            .contains("has taken over")
    );
}

/// Makes the parent of the current snapshot current, and expires the latter.
fn roll_back(metadata: &mut Value) {
    let last = metadata["snapshots"].as_array_mut().unwrap().pop().unwrap();
    make_current(metadata, &last["parent-snapshot-id"]);
}

fn make_current(metadata: &mut Value, id: &Value) {
    metadata["current-snapshot-id"] = id.clone();
    metadata["refs"]["main"]["snapshot-id"] = id.clone();
}

/// Commits a snapshot of another engine, with the same files.
fn commit_foreign(world: &World) {
    world.edit(|metadata| {
        let mut snapshot = metadata["snapshots"]
            .as_array()
            .unwrap()
            .last()
            .unwrap()
            .clone();
        let id = json!(
            snapshot["snapshot-id"].as_i64().unwrap()
                ^ 1 << metadata["last-sequence-number"].as_i64().unwrap()
        );
        snapshot["parent-snapshot-id"] = snapshot["snapshot-id"].take();
        snapshot["snapshot-id"] = id.clone();
        snapshot["summary"] = json!({"operation": "replace"});
        metadata["last-sequence-number"] =
            json!(metadata["last-sequence-number"].as_i64().unwrap() + 1);
        metadata["snapshots"].as_array_mut().unwrap().push(snapshot);
        make_current(metadata, &id);
    });
    world.check_rows();
}

fn expire_all_but_the_last(metadata: &mut Value) {
    let snapshots = metadata["snapshots"].as_array_mut().unwrap();
    snapshots.drain(..snapshots.len() - 1);
}

#[test]
fn stateless_sink_continues_from_the_table_whatever_goes_back_in_time() {
    for is_keyed in [false, true] {
        let world = World {
            is_keyed,
            ..World::default()
        };
        world.run(1).unwrap();
        let backup = world.fork();
        world.run(2).unwrap();
        let offset_after_a_commit = |world: World| {
            let world = world.fork();
            world.run(1).unwrap();
            world.check_rows()
        };
        let restored_table = World {
            files: backup.files,
            ..world.fork()
        };
        assert_eq!(offset_after_a_commit(restored_table), 16);
        let restored_state = world.fork();
        restored_state.state.lock().unwrap().last = backup.state.lock().unwrap().last.clone();
        assert_eq!(offset_after_a_commit(restored_state), 32);
        world.edit(roll_back);
        let rolled_back = world.check_rows();
        assert_eq!(offset_after_a_commit(world), rolled_back + 8);
    }
}

#[test]
fn commit_that_was_staged_before_a_rollback_is_void() {
    let world = World::default();
    world.run(2).unwrap();
    let other = world.clone();
    let has_rolled_back = AtomicBool::new(false);
    // The first read after the sink's transaction starts its publication.
    let targets = world.targets(move |_| {
        if other.state.lock().unwrap().offset == 24 && !has_rolled_back.swap(true, Relaxed) {
            other.edit(roll_back);
        }
        Fate::Succeeds
    });
    let error = world.own(world.definition(), &targets, 1).unwrap_err();
    assert!(error.to_string().contains("was rolled back"), "{error}");
    world.run(1).unwrap();
    assert_eq!(world.check_rows(), 16);
}

#[test]
fn sink_needs_a_link_to_its_snapshots_once_another_engine_has_expired_them() {
    let start = World::default();
    start.run(2).unwrap();
    let run = |world: &World, skips_gaps| {
        let definition = Definition {
            skips_gaps,
            ..world.definition()
        };
        world.own(definition, &world.targets(|_| Fate::Succeeds), 1)
    };

    let anchored = start.fork();
    for _ in 0..2 {
        commit_foreign(&anchored);
        anchored.edit(expire_all_but_the_last);
        anchored.run(0).unwrap();
    }
    anchored.run(1).unwrap();
    assert_eq!(anchored.check_rows(), 24);

    // These rows have no offsets, so none is a witness.
    let unlinked = start.fork();
    commit_foreign(&unlinked);
    commit_foreign(&unlinked);
    unlinked.edit(expire_all_but_the_last);
    let error = run(&unlinked, false).unwrap_err().to_string();
    assert!(error.contains("may lack rows"), "{error}");
    run(&unlinked, true).unwrap();
    assert_eq!(unlinked.check_rows(), 24);
}

#[test]
fn successor_keeps_the_rows_and_a_stale_reset_does_not_apply() {
    let world = World::default();
    world.run(2).unwrap();
    world.state.lock().unwrap().last = None;
    let run = |id: &str, succeeds: &str, resets| {
        let definition = Definition {
            id: id.into(),
            succeeds: Some(succeeds.into()),
            resets,
            ..world.definition()
        };
        world.own(definition, &world.targets(|_| Fate::Succeeds), 1)
    };
    assert!(run("third", "other", true).is_err());
    run("second-state", "first", false).unwrap();
    world.state.lock().unwrap().last = None;
    run("second-lost", "first", true).unwrap();
    assert_eq!(world.check_rows(), 32);
}

#[test]
fn skipped_input_stays_with_its_snapshot_and_its_successors() {
    let world = World::default();
    world.run(1).unwrap();
    let start = || {
        let targets = world.targets(|_| Fate::Succeeds);
        let table = world.definition().load(&targets, None).unwrap();
        IcebergSink::start(&targets, world.definition(), table, None).unwrap()
    };
    let skipped = Skipped {
        bad_records: 2,
        gaps: 1,
    };
    let mut sink = start();
    sink.add_skipped(skipped);
    let offsets = sink.position().offsets.clone();
    let commit = sink.stage(&offsets).unwrap().unwrap();
    assert_eq!(start().position().skipped, Skipped::default());
    sink.publish(&commit).unwrap();
    world.state.lock().unwrap().last = Some(commit);
    world.run(2).unwrap();
    assert_eq!(start().position().skipped, skipped);
}
