//! The store behaves like an ordered map, reports corruption, and shares its directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use fastrand::Rng;
use ottla_sql_engine::{Error, Result, Store};

use super::directory::UNUSED_LIFETIME;
use super::tree::KEY_BYTES;
use super::{DiskStore, StateDirectory};

const TOPIC: &str = "_ottla_sql_default_state_1";

type Entries = Vec<(Vec<u8>, Vec<u8>)>;

fn open(path: &Path, topic: &str) -> Result<DiskStore> {
    let store = DiskStore::new(&StateDirectory::open(path).unwrap(), topic.into());
    store.open().map(|()| store)
}

fn put(store: &DiskStore, key: &[u8], value: &[u8]) -> Result<()> {
    store.write(&mut |put| put(key, Some(value)))
}

fn scan(store: &DiskStore, prefix: &[u8], start: &[u8]) -> Result<Entries> {
    let mut found = Vec::new();
    store.scan(prefix, start, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        Ok(true)
    })?;
    Ok(found)
}

fn files(path: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
    let mut all: Vec<_> = paths
        .flat_map(|it| if it.is_dir() { files(&it) } else { vec![it] })
        .collect();
    all.sort();
    all
}

#[test]
fn store_equals_a_map_through_compactions_and_restarts_also_for_long_keys() {
    let directory = tempfile::tempdir().unwrap();
    let mut rng = Rng::with_seed(1);
    let key = |rng: &mut Rng| {
        let padding = [
            [0, KEY_BYTES - 2][usize::from(rng.u8(..12) == 0)],
            rng.usize(..3),
        ];
        let mut key = vec![[1, 2, 0xff][rng.usize(..3)]; 1 + padding[0]];
        key.extend((0..padding[1]).map(|_| rng.u8(..3)));
        key
    };
    let mut expected = BTreeMap::new();
    let mut store = open(directory.path(), TOPIC).unwrap();
    for round in 0..16 {
        let change = |_| (key(&mut rng), (0 < rng.u8(..3)).then(|| vec![round]));
        let changes: BTreeMap<_, _> = (0..30).map(change).collect();
        let mut changed = changes.iter();
        let written = store.write(&mut |put| changed.try_for_each(|it| put(it.0, it.1.as_deref())));
        written.unwrap();
        for (key, value) in changes {
            match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
        }
        if round % 5 == 4 {
            drop(store);
            store = open(directory.path(), TOPIC).unwrap();
            store.set_memory(1 << 20).unwrap();
        }
        for _ in 0..10 {
            let start = key(&mut rng);
            let prefix = &start[..start.len().saturating_sub(rng.usize(..3))];
            assert!(store.get(&start).unwrap().as_ref() == expected.get(&start));
            let range = expected.range(start.clone()..);
            let within = range.take_while(|it| it.0.starts_with(prefix));
            let found = scan(&store, prefix, &start).unwrap();
            assert!(
                within.eq(found.iter().map(|it| (&it.0, &it.1))),
                "round {round}"
            );
        }
    }
}

#[test]
fn corrupt_file_gives_the_right_entries_or_an_error_that_deletes_the_cache() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path(), TOPIC).unwrap();
    put(&store, b"a", b"old").unwrap();
    put(&store, b"a", b"new").unwrap();
    drop(store);
    let paths = files(directory.path()).into_iter();
    let intact: Vec<_> = paths.map(|it| (fs::read(&it).unwrap(), it)).collect();
    let (mut rng, mut rejected) = (Rng::with_seed(1), 0);
    for _ in 0..300 {
        for (bytes, path) in &intact {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        let (mut bytes, path) = intact[rng.usize(..intact.len())].clone();
        let index = rng.usize(..bytes.len().max(1));
        match bytes.get_mut(index) {
            Some(byte) if 0 < rng.u8(..4) => *byte ^= 1 << rng.u8(..8),
            _ => bytes.truncate(index),
        }
        fs::write(&path, bytes).unwrap();
        let read =
            open(directory.path(), TOPIC).and_then(|it| Ok((it.get(b"a")?, scan(&it, &[], &[])?)));
        match read {
            Ok((value, all)) => {
                assert_eq!(value.as_deref(), Some(&b"new"[..]), "{path:?} at {index}");
                assert_eq!(all, [(b"a".to_vec(), b"new".to_vec())]);
            }
            Err(error) => {
                assert!(matches!(error, Error::Store(_)));
                assert!(files(directory.path()).is_empty());
                rejected += 1;
            }
        }
    }
    assert!(100 < rejected, "{rejected}");
}

#[test]
fn store_whose_files_are_deleted_does_not_continue_as_an_empty_one() {
    for deleted in ["", "data"] {
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path(), TOPIC).unwrap();
        put(&store, b"a", b"b").unwrap();
        // This waits for the compaction, which would notice the deletion itself.
        store.set_memory(1 << 20).unwrap();
        let cache = directory.path().join(format!("{TOPIC}.0"));
        fs::remove_dir_all(cache.join(deleted)).unwrap();
        assert!(matches!(store.set_memory(2 << 20), Err(Error::Store(_))));
        assert!(store.is_invalid());
    }
}

#[test]
fn runs_that_share_a_directory_get_private_caches_of_their_own() {
    let directory = tempfile::tempdir().unwrap();
    let first = open(directory.path(), TOPIC).unwrap();
    put(&first, b"a", b"first").unwrap();
    let second = open(directory.path(), TOPIC).unwrap();
    assert_eq!(second.get(b"a"), Ok(None));
    put(&second, b"a", b"second").unwrap();
    drop(first);
    let third = open(directory.path(), TOPIC).unwrap();
    assert_eq!(third.get(b"a"), Ok(Some(b"first".to_vec())));
    for cache in fs::read_dir(directory.path()).unwrap() {
        let mode = cache.unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
    }
}

#[test]
fn sweep_deletes_only_unused_caches_that_are_dropped_or_old() {
    let directory = tempfile::tempdir().unwrap();
    let name = |it: &str| format!("_ottla_sql_default_state_{it}");
    let topics = [
        name("dropped"),
        name("old"),
        name("recent"),
        "foreign".into(),
        name("used"),
    ];
    let [.., _used] = topics.each_ref().map(|topic| {
        let store = open(directory.path(), topic).unwrap();
        put(&store, b"a", b"b").unwrap();
        topic.ends_with("used").then_some(store)
    });
    let cache = |topic: &String| directory.path().join(format!("{topic}.0"));
    for topic in [&topics[1], &topics[3], &topics[4]] {
        let lock = File::open(cache(topic).join("lock")).unwrap();
        lock.set_modified(SystemTime::now() - 2 * UNUSED_LIFETIME)
            .unwrap();
    }
    StateDirectory::open(directory.path())
        .unwrap()
        .sweep(&topics[..1]);
    assert_eq!(
        topics.map(|it| cache(&it).exists()),
        [false, false, true, true, true]
    );
}
