//! Disks that come back otherwise than they went: with a rotted segment, without a partition, empty, or as they were some time ago. Four nodes have one, one
//! after the other; each has all its copies again before the next.

use std::collections::BTreeMap;

use ottla_machine::{Emit, Rng, Switch, Time};
use ottla_media::Media;
use ottla_record::Batches;

use super::peace::AWAY_MS;
use super::{CLIENTS_HEAR, World};

/// Writing goes on for so long between two of them.
const BETWEEN_MS: i64 = 500;

impl World {
    /// As many nodes as may be are lost with their disks, now. The others go on with all that was acknowledged; then new machines take the places.
    pub(super) fn lose_disks(&mut self) -> Result<(), String> {
        let voters = self.shape.voters.min(self.shape.replicas.into());
        let mut nodes: Vec<i32> = (1..=self.shape.nodes).collect();
        let lost = (0..(voters - 1) / 2).map(|_| {
            let drawn = self.rng.below(nodes.len() as u64);
            nodes.swap_remove(drawn as usize)
        });
        let lost: Vec<i32> = lost.collect();
        self.heal();
        for id in lost {
            self.end(id, AWAY_MS, true);
            let node = self.node(id);
            (node.media, node.up_at) = (Some(Media::new(1 << 30)), Time::NEVER);
            self.tell(&format!("node {id} is lost with its disk"));
        }
        self.gets_on("everybody gets on without the lost nodes")?;
        self.within("every partition has a leader", World::is_led)?;
        self.judge_records()?;
        self.oracle = CLIENTS_HEAR;
        self.network.hurry(self.now.after_ms(1));
        Ok(())
    }

    /// A whole run of them.
    pub fn replace_disks(&mut self) -> Result<(), String> {
        // What lies below a recovery point is no crash's.
        let often = ("log.flush.offset.checkpoint.interval.ms", "50".to_owned());
        self.shape.settings.push(often);
        let mut before = BTreeMap::new();
        for _ in 0..4 {
            self.catch_up()?;
            let until = self.now.after_ms(BETWEEN_MS);
            while self.now < until {
                self.step()?;
            }
            let id = 1 + self.rng.below(self.shape.nodes as u64) as i32;
            let power = self.rng.below(2) == 0;
            let back_ms = self.rng.below(3_000) as i64;
            self.end(id, back_ms, power);
            let media = &mut self.nodes.get_mut(&id).expect("there is such a node").media;
            let media = media.as_mut().expect("a node that is down has a disk");
            let old = before.insert(id, media.clone());
            let what = damage(media, old, &mut self.rng);
            self.tell(&format!("node {id}: {what}"));
        }
        self.peace()
    }

    /// Every copy comes to be in sync. Under unusual settings or drawn limits a slow disk may take less than clients write, so that no copy on it can: it recovers then.
    fn catch_up(&mut self) -> Result<(), String> {
        let what = "every copy is in sync";
        if self.shape.is_laborious() || self.fx.switch() != Switch::default() {
            let until = self.now.after_ms(5_000);
            self.within(what, |world| world.is_whole() || until <= world.now)?;
            if !self.is_whole() {
                self.nodes.values_mut().for_each(|node| node.slow_ms = 0);
            }
        }
        self.within(what, World::is_whole)
    }
}

/// What happens to a disk.
fn damage(disk: &mut Media, old: Option<Media>, rng: &mut Rng) -> String {
    if let Some(old) = old.filter(|_| rng.below(2) == 0) {
        *disk = old;
        return "its disk is as it was some time ago".to_owned();
    }
    let segments = disk.paths().into_keys();
    let mut segments =
        segments.filter(|path| path.starts_with("letters-") && path.ends_with("log"));
    let dir = segments
        .next()
        .and_then(|path| Some(path.split_once('/')?.0.to_owned()));
    match (rng.below(3), dir) {
        (0, Some(dir)) => rot(disk, &dir, rng),
        (1, Some(dir)) => {
            remove(disk, &dir);
            format!("{dir} is gone")
        }
        _ => {
            *disk = Media::new(1 << 30);
            "its disk is empty".to_owned()
        }
    }
}

/// A bit of a batch is another. In the newest segment, which the next start reads: nobody looks at older ones before a reader does.
fn rot(disk: &mut Media, dir: &str, rng: &mut Rng) -> String {
    let inside = format!("{dir}/");
    let mut paths = disk.paths().into_keys();
    let newest = paths.rfind(|path| path.starts_with(&inside) && path.ends_with(".log"));
    let segment = newest.and_then(|path| disk.status(&path).ok());
    let Some(segment) = segment.filter(|segment| segment.len > 0) else {
        return "nothing is rotted".to_owned();
    };
    let log = disk.read(segment.node, 0, segment.len as usize);
    let log = log.expect("it is there");
    let batches = Batches::new(&log).map_while(|batch| Some(batch.ok()?.bytes().len()));
    let batches: Vec<usize> = batches.collect();
    let nth = rng.below(1 + batches.len() as u64 / 2) as usize;
    let begins: usize = batches[..nth].iter().sum();
    // What lies before is covered by no checksum: some of it cannot be told from what is right.
    let at = (begins + 16) as u64 + rng.below(40);
    let rotted = disk.rot(segment.node, at, at + 1, |_| 1 << rng.below(8));
    rotted.expect("it is there");
    format!("{dir} is rotted at {at}")
}

fn remove(disk: &mut Media, dir: &str) {
    let inside = format!("{dir}/");
    for path in disk.paths().keys().filter(|it| it.starts_with(&inside)) {
        disk.unlink(path).expect("a file");
    }
    let _ = disk.remove_dir(dir);
    disk.sync_dir("").expect("the root");
}
