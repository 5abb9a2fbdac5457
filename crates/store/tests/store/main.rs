//! The stores follow the driver contract. This file tests those that need no server. The clouds run
//! against a mock here, and S3 runs against SeaweedFS in `tests/e2e/cluster`.

#[cfg(feature = "cloud")]
mod cloud;
#[cfg(feature = "cloud")]
mod credentials;
#[cfg(feature = "cloud")]
mod server;
#[cfg(feature = "cloud")]
mod services;

use std::sync::Arc;

use ottla_machine::{ObjectStore, Precondition, StoreFault, StoreOp, StoreOutput, StoreResult};
use ottla_store::{MemoryStore, open};

fn each_store(check: impl Fn(&dyn ObjectStore)) {
    let dir = tempfile::tempdir().unwrap();
    let directory = open(&format!("file://{}/store", dir.path().display()), "").unwrap();
    for store in [directory, Arc::new(MemoryStore::default())] {
        check(&*store);
    }
}

fn put(store: &dyn ObjectStore, key: &str, content: &str, only_if: Precondition) -> StoreResult {
    store.perform(StoreOp::Put(key.into(), content.to_owned().into(), only_if))
}

fn get(store: &dyn ObjectStore, key: &str) -> Option<(String, Precondition)> {
    match store.perform(StoreOp::Get(key.into())).unwrap() {
        StoreOutput::Object(bytes, version) => Some((
            String::from_utf8(bytes.into()).unwrap(),
            Precondition::Is(version),
        )),
        _ => None,
    }
}

#[test]
fn conditional_write_needs_the_current_version() {
    each_store(|store| {
        assert_eq!(get(store, "a/b"), None);
        put(store, "a/b", "1", Precondition::Absent).unwrap();
        assert_eq!(
            put(store, "a/b", "x", Precondition::Absent),
            Err(StoreFault::Conflict)
        );
        let (_, first) = get(store, "a/b").unwrap();
        put(store, "a/b", "2", first.clone()).unwrap();
        assert_eq!(
            put(store, "a/b", "x", first.clone()),
            Err(StoreFault::Conflict)
        );
        assert_eq!(put(store, "a/c", "x", first), Err(StoreFault::Conflict));
        assert_eq!(get(store, "a/b").unwrap().0, "2");
    });
}

#[test]
fn concurrent_conditional_writes_lose_no_update() {
    each_store(|store| {
        put(store, "a/n", "0", Precondition::None).unwrap();
        let increment = || {
            let (count, version) = get(store, "a/n").unwrap();
            let next = count.parse::<usize>().unwrap() + 1;
            put(store, "a/n", &next.to_string(), version).is_ok()
        };
        let successes: usize = std::thread::scope(|scope| {
            let threads = [(); 4].map(|()| scope.spawn(|| (0..20).filter(|_| increment()).count()));
            threads.into_iter().map(|it| it.join().unwrap()).sum()
        });
        assert!(0 < successes);
        assert_eq!(get(store, "a/n").unwrap().0, successes.to_string());
    });
}

#[test]
fn listing_and_deletion_stay_within_their_directory() {
    each_store(|store| {
        for key in ["p/1/a/0.log", "p/1/b/0.log", "p/1/manifest", "p/10/c/0.log"] {
            put(store, key, "", Precondition::None).unwrap();
        }
        let list = |dir: &str| match store.perform(StoreOp::List(dir.into())).unwrap() {
            StoreOutput::Listed(mut names) => {
                names.sort();
                names.join(" ")
            }
            other => panic!("{other:?}"),
        };
        assert_eq!([list(""), list("p/1"), list("q")], ["p", "a b", ""]);
        for _ in 0..2 {
            store.perform(StoreOp::Delete("p/1".into())).unwrap();
        }
        assert_eq!(list("p"), "10");
    });
}

#[test]
fn unmounted_directory_is_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let (root, away) = (dir.path().join("store"), dir.path().join("away"));
    let store = open(&format!("file://{}", root.display()), "").unwrap();
    put(&*store, "a/b", "1", Precondition::None).unwrap();
    std::fs::rename(&root, &away).unwrap();
    std::fs::create_dir(&root).unwrap();
    assert!(put(&*store, "a/c", "2", Precondition::None).is_err());
    assert!(store.perform(StoreOp::Get("a/b".into())).is_err());
    std::fs::remove_dir(&root).unwrap();
    std::fs::rename(&away, &root).unwrap();
    assert_eq!(get(&*store, "a/b").unwrap().0, "1");
}

#[test]
fn reader_rejects_a_missing_directory() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    assert!(ottla_store::open_existing(&url, "").is_ok());
    let why = ottla_store::open_existing(&format!("{url}/mistyped"), "");
    assert!(why.err().unwrap().contains("mistyped: No such file"));
}

#[test]
fn listing_follows_links_and_fails_for_a_broken_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&format!("file://{}", dir.path().display()), "").unwrap();
    put(&*store, "disk/b", "1", Precondition::None).unwrap();
    put(&*store, "a/b", "1", Precondition::None).unwrap();
    std::os::unix::fs::symlink("../disk", dir.path().join("a/linked")).unwrap();
    let list = || store.perform(StoreOp::List("a".into()));
    assert_eq!(list(), Ok(StoreOutput::Listed(vec!["linked".into()])));
    store.perform(StoreOp::Delete("disk".into())).unwrap();
    assert!(list().unwrap_err().to_string().contains("a/linked"));
}

#[test]
fn invalid_urls_and_options_are_rejected_without_repeating_secrets() {
    for (url, options, expected) in [
        ("bucket", "", "expected s3://"),
        ("file://relative", "", "absolute path"),
        ("file:///tmp/x", "key=hunter2", "no options"),
        (
            "s3://key:hunter2@bucket",
            "",
            "put credentials in the options",
        ),
        ("s3://bucket", "hunter2", "name=value"),
    ] {
        let why = open(url, options).err().unwrap();
        assert!(
            why.contains(expected) && !why.contains("hunter2"),
            "{url}: {why}"
        );
    }
}

#[test]
fn move_can_be_repeated_and_reports_a_missing_object() {
    let dir = tempfile::tempdir().unwrap();
    let store = ottla_store::open_moving(&format!("file://{}", dir.path().display()), "").unwrap();
    put(&*store, "a/b", "1", Precondition::None).unwrap();
    for _ in 0..2 {
        assert_eq!(store.move_object("a/b", "c/d/e"), Ok(true));
        assert_eq!(get(&*store, "a/b"), None);
        assert_eq!(get(&*store, "c/d/e").unwrap().0, "1");
    }
    assert_eq!(store.move_object("a/b", "f/g"), Ok(false));
    assert!(!dir.path().join("f").exists());
    assert!(store.move_object("c/d/e", "../e").is_err());
}
