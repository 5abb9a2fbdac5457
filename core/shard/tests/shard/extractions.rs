//! Extracting the keys and values of selected records, from memory and from the disk.

use ottla_machine::Offset;
use ottla_media::Media;
use ottla_protocol::ErrorCode;
use ottla_record::{BuilderSettings, Compression};
use ottla_shard::{Query, Selection, ShardCommand};

use crate::cluster::Cluster;
use crate::world::{Setting, World, batch, partition};

impl World {
    /// The offsets and values of the extracted records, the omitted ones, and the next offset.
    fn extract(&mut self, ranges: &[(i64, i64)], max_bytes: usize) -> (String, i64) {
        let offsets = ranges.iter().map(|it| Offset(it.0)..Offset(it.1)).collect();
        let selection = Selection { offsets, max_bytes };
        self.ask(ShardCommand::Extract(1, partition(1, 0), selection));
        self.run();
        let extracted = self.extracted.pop().expect("a result").expect("records");
        let records = extracted.records.iter().map(|it| {
            assert_eq!(it.key.as_deref(), Some(&b"key"[..]));
            let value = String::from_utf8_lossy(it.value.as_ref().expect("a value"));
            format!("{}={value}", it.offset)
        });
        let omitted = extracted.omitted.iter().map(|it| format!("({})", it.start));
        let records = records.chain(omitted);
        (records.collect::<Vec<_>>().join(" "), extracted.next.0)
    }
}

#[test]
fn selected_records_are_extracted_within_the_size_limit() {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 1);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::seed(2)).up();
    for (values, compression) in [
        (["a", "b", "too large"], Compression::Gzip),
        (["d", "e", "f"], Compression::None),
    ] {
        let settings = BuilderSettings::default();
        let records = batch(&values, compression, settings, world.now.wall.0);
        let ticket = world.send(1, 0, -1, values[0], records);
        world.run();
        assert!(matches!(world.produce_result(ticket), Some(Ok(_))));
    }
    for _from in ["memory", "disk"] {
        let all = world.extract(&[(1, 3), (4, 5)], 100);
        assert_eq!(all, ("1=b 2=too large 4=e".into(), 6));
        assert_eq!(world.extract(&[(1, 6)], 8), ("1=b 3=d (2)".into(), 4));
        let (media, cluster) = world.killed();
        world = World::over(media, cluster, Setting::seed(3)).up();
    }
    world.query(1, 0, Query::DeleteRecords { before: 4 });
    assert_eq!(world.extract(&[(1, 6)], 100), (String::new(), 4));

    let offsets = vec![Offset(0)..Offset(1)];
    let selection = Selection {
        offsets,
        max_bytes: 1,
    };
    world.ask(ShardCommand::Extract(2, partition(7, 0), selection));
    world.run();
    assert_eq!(world.extracted, [Err(ErrorCode::UnknownTopicId)]);
}
