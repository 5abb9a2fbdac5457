//! The topics in an object store, and the parallel requests that read them.
//!
//! Invariant: no partial view. A failed listing fails the read, and a topic records each manifest
//! that could not be read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_formats::manifest::{Manifest, RemoteSegment, manifest_key};
use ottla_machine::{ObjectStore, StoreOp, StoreOutput};
use ottla_operations::tiered::ENABLE;

use crate::error::{Error, Result};
use crate::output::Output;

/// The concurrent requests. At 30 ms each, they read a thousand manifests per second.
const READERS: usize = 32;

/// The length of a topic id in Kafka's notation. Other directories belong to other programs.
const TOPIC_ID_LEN: usize = 22;

/// A topic in the store.
#[derive(Default)]
pub(super) struct Stored {
    /// `CLUSTER/TOPIC_ID`.
    pub dir: String,
    pub manifests: BTreeMap<i32, Manifest>,
    /// The errors of the manifests that could not be read.
    pub unreadable: Vec<String>,
}

impl Stored {
    pub fn cluster(&self) -> &str {
        self.dir.split_once('/').map_or(&self.dir, |it| it.0)
    }

    /// The manifest with the topic's latest description, unless all are tombstones.
    pub fn latest(&self) -> Option<&Manifest> {
        let described = self.manifests.values().filter(|it| !it.is_tombstone());
        described.max_by_key(|it| (it.topic.partitions, it.written_ms))
    }

    pub fn name(&self) -> Option<&str> {
        self.latest().map(|it| &*it.topic.name)
    }

    pub fn is_deleted(&self) -> bool {
        self.manifests.values().any(Manifest::is_tombstone)
    }

    /// Whether it exists and is still tiered.
    pub fn is_live(&self) -> bool {
        let enable = self.latest().and_then(|it| it.topic.config(ENABLE));
        !self.is_deleted() && enable.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    /// The directory of the topic that it was restored from.
    pub fn source(&self) -> Option<&str> {
        let mut sources = self.manifests.values().filter_map(|it| it.topic.source());
        sources.next().map(|(dir, _)| dir)
    }

    pub fn last_write_ms(&self) -> i64 {
        let times = self.manifests.values().map(|it| it.written_ms);
        times.max().unwrap_or(0)
    }

    /// Whether a partition has records that its restored counterpart in `copy` has never had.
    pub fn has_records_beyond(&self, copy: &Stored) -> bool {
        self.manifests.iter().any(|(index, manifest)| {
            let restored = copy.manifests.get(index);
            let restored = restored.filter(|it| it.topic.source().is_some());
            !manifest.segments.is_empty()
                && restored.is_some_and(|it| it.restored_end() < manifest.end())
        })
    }
}

/// Reads a store, with a progress bar for each step.
pub(super) struct Reader<'a> {
    store: &'a dyn ObjectStore,
    out: &'a Output,
}

impl<'a> Reader<'a> {
    pub fn new(store: &'a dyn ObjectStore, out: &'a Output) -> Reader<'a> {
        Reader { store, out }
    }

    /// Reads the topics that `--source` selects.
    pub fn read(&self, source: Option<&str>) -> Result<Vec<Stored>> {
        let clusters = match source.map(|it| it.trim_end_matches('/')) {
            Some(topic) if topic.contains('/') => return self.read_topics(vec![topic.to_owned()]),
            Some(cluster) => vec![cluster.to_owned()],
            None => self.list(&[String::new()])?.concat(),
        };
        let mut dirs = Vec::new();
        for (cluster, ids) in clusters.iter().zip(self.list(&clusters)?) {
            let ids = ids.iter().filter(|it| it.len() == TOPIC_ID_LEN);
            dirs.extend(ids.map(|id| format!("{cluster}/{id}")));
        }
        self.read_topics(dirs)
    }

    pub fn read_topics(&self, dirs: Vec<String>) -> Result<Vec<Stored>> {
        let mut partitions = Vec::new();
        for (topic, names) in self.list(&dirs)?.into_iter().enumerate() {
            let indexes = names.iter().filter_map(|it| it.parse::<i32>().ok());
            partitions.extend(indexes.map(|index| (topic, index)));
        }
        let store = self.store;
        let manifests = self.each("Reading manifests", &partitions, |&(topic, index)| {
            Ok(read_manifest(store, &format!("{}/{index}", dirs[topic])))
        })?;
        let new = |dir| Stored {
            dir,
            ..Stored::default()
        };
        let mut topics: Vec<Stored> = dirs.into_iter().map(new).collect();
        for ((topic, index), manifest) in partitions.into_iter().zip(manifests) {
            match manifest {
                Ok(found) => topics[topic].manifests.extend(found.map(|it| (index, it))),
                Err(why) => topics[topic].unreadable.push(why),
            }
        }
        Ok(topics)
    }

    /// Finds the segments whose directory is missing: their partitions and paths, by topic.
    pub fn find_missing(&self, topics: &[&Stored]) -> Result<BTreeMap<String, Vec<(i32, String)>>> {
        let mut needed = BTreeMap::<String, Vec<(&str, i32, &RemoteSegment)>>::new();
        for topic in topics {
            for (index, manifest) in &topic.manifests {
                let own = format!("{}/{index}", topic.dir);
                for segment in &manifest.segments {
                    let dir = manifest.origin_of(segment).unwrap_or(&own).to_owned();
                    needed
                        .entry(dir)
                        .or_default()
                        .push((&topic.dir, *index, segment));
                }
            }
        }
        let dirs: Vec<String> = needed.keys().cloned().collect();
        let mut missing = BTreeMap::<String, Vec<_>>::new();
        for ((dir, segments), names) in needed.into_iter().zip(self.list(&dirs)?) {
            let names: BTreeSet<String> = names.into_iter().collect();
            for (topic, index, segment) in segments {
                if !names.contains(&segment.name()) {
                    let path = format!("{dir}/{}", segment.name());
                    missing
                        .entry(topic.to_owned())
                        .or_default()
                        .push((index, path));
                }
            }
        }
        Ok(missing)
    }

    /// The names of the directories in each of `dirs`.
    fn list(&self, dirs: &[String]) -> Result<Vec<Vec<String>>> {
        let store = self.store;
        self.each("Listing the store", dirs, |dir| {
            match perform(store, StoreOp::List(dir.clone()))? {
                StoreOutput::Listed(names) => Ok(names),
                other => unreachable!("a listing returns names, not {other:?}"),
            }
        })
    }

    /// Makes a request for each item in parallel, and returns the results in order. The first error
    /// stops the others.
    fn each<T: Sync, R: Send>(
        &self,
        label: &str,
        items: &[T],
        request: impl Fn(&T) -> Result<R, String> + Sync,
    ) -> Result<Vec<R>> {
        let bar = self.out.progress(label, Some(items.len() as u64));
        let next = AtomicUsize::new(0);
        let work = || -> Result<Vec<(usize, R)>, String> {
            let mut done = Vec::new();
            loop {
                let position = next.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(position) else {
                    return Ok(done);
                };
                let stop = |_: &String| next.store(items.len(), Ordering::Relaxed);
                done.push((position, request(item).inspect_err(stop)?));
                bar.inc(1);
            }
        };
        let shares: Result<Vec<_>, String> = std::thread::scope(|scope| {
            let count = READERS.min(items.len());
            let readers: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
            let joined = readers.into_iter().map(|it| it.join());
            joined
                .map(|it| it.expect("a reader does not panic"))
                .collect()
        });
        let results: BTreeMap<usize, R> = shares
            .map_err(Error::failed)?
            .into_iter()
            .flatten()
            .collect();
        Ok(results.into_values().collect())
    }
}

fn perform(store: &dyn ObjectStore, op: StoreOp) -> Result<StoreOutput, String> {
    let what = format!("cannot {} `{}` in the store", op.verb(), op.key());
    store.perform(op).map_err(|why| format!("{what}: {why}"))
}

fn read_manifest(store: &dyn ObjectStore, dir: &str) -> Result<Option<Manifest>, String> {
    let key = manifest_key(dir);
    let StoreOutput::Object(object, _) = perform(store, StoreOp::Get(key.clone()))? else {
        return Ok(None);
    };
    let parsed = Manifest::parse(&object).map(Some);
    parsed.map_err(|why| format!("cannot use `{key}` in the store: {why}"))
}

#[cfg(test)]
pub(super) mod testing {
    use ottla_formats::manifest::{RESTORE_SOURCE, TopicDescription};
    use ottla_machine::{LeaderEpoch, Offset};

    use super::*;

    /// A topic with one segment of epoch 0, which a restored topic has from its source.
    pub fn topic(dir: &str, name: &str, source: Option<&str>, end: i64, written_ms: i64) -> Stored {
        let mut configs = vec![(ENABLE.to_owned(), "true".to_owned())];
        configs.extend(source.map(|it| (RESTORE_SOURCE.to_owned(), format!("{it}/1"))));
        let origin = source.map(|it| (LeaderEpoch(1), format!("{it}/0")));
        let mut manifest = Manifest {
            written_ms,
            topic: TopicDescription {
                name: name.to_owned(),
                partitions: 1,
                configs,
            },
            origins: origin.into_iter().collect(),
            ..Manifest::default()
        };
        let segment = RemoteSegment {
            base: Offset(0),
            end: Offset(end),
            epoch: LeaderEpoch(0),
            id: 1,
            size: 1,
            index_size: 1,
            max_timestamp: 0,
            arrival_ms: 0,
        };
        manifest.push(segment, &[(LeaderEpoch(0), Offset(0))]);
        Stored {
            dir: dir.to_owned(),
            manifests: [(0, manifest)].into(),
            unreadable: Vec::new(),
        }
    }
}
