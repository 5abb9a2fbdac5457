//! The share coordinator on a disk: Kafka's log loads, and pruning loses no state.

use ottla_coordinator::share::{
    Operation, Record, Request, Response, SharePartitionKey, StateBatch, StateWrite,
};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_media::Media;
use ottla_record::Batches;
use ottla_shard::{Answer, ShardCommand};

use crate::cluster::{Cluster, topic_id};
use crate::world::{Setting, World, list, partition};

const STATE: u8 = 9;

impl World {
    fn share_state(&mut self, index: i32, operation: Operation) -> Response {
        let key = SharePartitionKey {
            group: "g".into(),
            topic_id: topic_id(1),
            partition: index,
        };
        let (ticket, request) = (self.ticket(), Request { key, operation });
        self.ask(ShardCommand::ShareState(
            ticket,
            partition(STATE, 0),
            request,
        ));
        self.run();
        match self.answers.remove(&ticket) {
            Some(Answer::ShareState(response)) => response,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn state_survives_pruning_and_a_power_loss() {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 2);
    cluster.topic("__share_group_state", STATE, 1);
    cluster.config("__share_group_state", "retention.ms", "-1");
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::seed(2)).up();
    let acknowledged = |offset| StateBatch {
        first_offset: Offset(offset),
        last_offset: Offset(offset),
        delivery_state: StateBatch::ACKNOWLEDGED,
        delivery_count: 1,
    };
    let (state_epoch, leader_epoch) = (1, LeaderEpoch(0));
    for index in 0..2 {
        let start_offset = Offset(0);
        let initialize = Operation::Initialize {
            state_epoch,
            start_offset,
        };
        assert_eq!(world.share_state(index, initialize), Response::Done);
        // A leader reads the state before it may write.
        world.share_state(index, Operation::Read { leader_epoch });
        for offset in 1..=10 {
            let write = Operation::Write(StateWrite {
                state_epoch,
                leader_epoch,
                start_offset: Offset(offset),
                delivery_complete_count: 1,
                batches: vec![acknowledged(2 * offset + 20)],
            });
            assert_eq!(world.share_state(index, write), Response::Done);
        }
    }
    for _ in 0..5 {
        world.pass(300_000);
    }
    let earliest = world.query(STATE, 0, list(-2));
    assert!(
        matches!(
            earliest,
            Answer::Offset {
                offset: Offset(24),
                ..
            }
        ),
        "{earliest:?}"
    );

    let (media, cluster) = world.power_loss();
    let mut world = World::over(media, cluster, Setting::seed(3)).up();
    let expected = Response::State {
        state_epoch,
        start_offset: Offset(10),
        batches: (1..=10).map(|it| acknowledged(2 * it + 20)).collect(),
    };
    for index in 0..2 {
        assert_eq!(
            world.share_state(index, Operation::Read { leader_epoch }),
            expected
        );
    }
}

#[test]
fn kafkas_records_are_encoded_again_to_the_same_bytes() {
    let files = ottla_testdisk::recorded("clean");
    let log = &files["__share_group_state-0/00000000000000000000.log"];
    let (mut snapshots, mut updates) = (0, 0);
    for batch in Batches::new(log) {
        let records = batch.unwrap().records(1 << 20).unwrap();
        for stored in &records {
            let stored = stored.unwrap();
            let record = Record::decode(stored.key.unwrap(), stored.value).unwrap();
            snapshots += usize::from(matches!(record, Record::Snapshot(..)));
            updates += usize::from(matches!(record, Record::Update(..)));
            let (key, value) = record.encode().unwrap();
            assert_eq!((Some(&*key), value.as_deref()), (stored.key, stored.value));
        }
    }
    assert!(snapshots > 0 && updates > 0);
}
