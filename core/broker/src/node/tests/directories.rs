//! A node with multiple log directories. New partitions go to the directory with the fewest, a
//! failed directory affects only its own partitions, and a restart finds every partition in place.

use super::shutdown::produce_to;
use super::*;

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

pub(super) fn several(seed: u64, names: &[&str]) -> StartBroker {
    StartBroker {
        dirs: (1..=names.len() as u64).map(Dir).collect(),
        dir_names: names.iter().map(|name| (*name).to_owned()).collect(),
        ..starting(&[], seed)
    }
}

impl World {
    /// The directory of each partition of `t`, according to the disk.
    fn places(&self) -> Vec<&'static str> {
        let place = |index| {
            let name = format!("t-{index}");
            let has = |dir: &&&str| self.disk.names(dir).contains(&name);
            let found: Vec<&&str> = NAMES.iter().filter(has).collect();
            assert_eq!(found.len(), 1, "{name}: {found:?}");
            *found[0]
        };
        (0..6).map(place).collect()
    }

    /// Produces a record to each partition of `t`, and returns the results.
    pub(super) fn produce_to_all(&mut self) -> Vec<(i16, i64)> {
        let conn = self.connect();
        for index in 0..6 {
            self.send(conn, &produce_to(index, -1, 60_000));
            self.quiet();
        }
        self.produced(conn)
    }

    fn has_leader(&self, index: i32) -> bool {
        let image = self.broker.image();
        let topic = image.topic_named("t").expect("it was created").id;
        image
            .partition(topic, index)
            .expect("it is there")
            .has_leader()
    }

    fn next_life(mut self, seed: u64, names: &[&str]) -> World {
        self.disk.media.kill();
        World::with(self.disk.media, seed, several(seed, names))
    }
}

#[test]
fn new_partitions_go_to_the_directory_with_the_fewest_and_stay_there() {
    let mut world = World::with(empty(), 1, several(1, &NAMES)).up();
    world.create_topic(6);
    // A log is created on its first write.
    assert_eq!(world.produce_to_all(), [(0, 0); 6]);
    let places = world.places();
    for name in NAMES {
        let there = places.iter().filter(|place| **place == name).count();
        assert_eq!(there, 2, "{places:?}");
    }
    assert_eq!(world.stop(), stopped(true));
    for name in NAMES {
        assert!(
            world.disk.names(name).contains(&MARKER.to_owned()),
            "{name}"
        );
    }
    let mut world = world.next_life(2, &NAMES).up();
    for name in NAMES {
        assert!(
            !world.disk.names(name).contains(&MARKER.to_owned()),
            "{name}"
        );
    }
    assert_eq!(world.produce_to_all(), [(0, 1); 6]);
    assert_eq!(world.places(), places);
}

#[test]
fn a_cordoned_directory_gets_nothing_new() {
    let start = StartBroker {
        settings: starting(&[("cordoned.log.dirs", "a,c")], 1).settings,
        ..several(1, &NAMES)
    };
    let mut world = World::with(empty(), 1, start).up();
    world.create_topic(6);
    assert_eq!(world.produce_to_all(), [(0, 0); 6]);
    assert_eq!(world.places(), ["b"; 6]);
}

#[test]
fn failed_directory_affects_only_its_own_partitions() {
    let mut world = World::with(empty(), 1, several(1, &NAMES)).up();
    world.create_topic(6);
    assert_eq!(world.produce_to_all(), [(0, 0); 6]);
    let places = world.places();
    world.disk.broken = Some("b".to_owned());
    let failed = |code: i16| code != 0;
    let answers = world.produce_to_all();
    for (index, (code, _)) in answers.iter().enumerate() {
        assert_eq!(failed(*code), places[index] == "b", "{index}: {answers:?}");
    }
    world.rest();
    for (index, place) in places.iter().enumerate() {
        assert_eq!(world.has_leader(index as i32), *place != "b", "{index}");
    }
    assert_eq!(world.stop(), stopped(false));

    // The directory is still missing after a restart, and its partitions are not recreated.
    let mut world = world.next_life(2, &["a", "c"]).up();
    let answers = world.produce_to_all();
    for (index, (code, _)) in answers.iter().enumerate() {
        assert_eq!(failed(*code), places[index] == "b", "{index}: {answers:?}");
    }
    assert_eq!(world.places(), places);
    world.stop();

    let mut world = world.next_life(3, &NAMES).up();
    let answers = world.produce_to_all();
    for (index, (code, offset)) in answers.iter().enumerate() {
        let before = if places[index] == "b" { 1 } else { 3 };
        assert_eq!((*code, *offset), (0, before), "{index}: {answers:?}");
    }
}

#[test]
fn directories_are_usable_after_power_loss_at_any_moment() {
    let (mut before, mut after) = (0, 0);
    for seed in 0..3 {
        let mut rng = rng(seed);
        let mut world = World::with(empty(), seed, several(seed, &NAMES));
        world.moments = Some(Vec::new());
        let mut world = world.up();
        world.create_topic(6);
        assert_eq!(world.produce_to_all(), [(0, 0); 6]);
        let answered = world.moments.as_ref().map_or(0, Vec::len);
        assert_eq!(world.stop(), stopped(true));
        let moments = world.moments.take().into_iter().flatten();
        for (at, (media, _)) in moments.enumerate().step_by(41) {
            let media = cut(&media, rng.below(6), &mut rng);
            let mut next = World::with(media, seed + 9, several(seed + 9, &NAMES)).up();
            if at < answered {
                before += 1;
            } else {
                assert_eq!(next.produce_to_all(), [(0, 1); 6], "seed {seed} at {at}");
                after += 1;
            }
        }
    }
    assert!(before > 5 && after > 5, "{before} {after}");
}

#[test]
fn foreign_directory_is_rejected_by_name() {
    let mut world = World::with(lived_in("b"), 1, several(1, &NAMES));
    let BrokerReply::Stopped(StopReason::Refused(why)) = world.told() else {
        panic!("{:?}", world.told)
    };
    assert!(
        why.contains("log directory b: it belongs to node 1"),
        "{why}"
    );

    let mut media = Disk::over(empty());
    media.put("c", "photos.zip", b"...");
    World::with(media.media, 1, several(1, &NAMES)).refused(&["directory c", "photos.zip"]);
}

/// A disk on which a node of another cluster has used this directory.
fn lived_in(name: &str) -> Media {
    let mut world = World::with(empty(), 98, several(98, &[name, "z"])).up();
    world.stop();
    world.disk.media.kill();
    world.disk.media
}
