//! Scenarios that compare metrics and readiness with the true state of the cluster.

use std::collections::BTreeMap;

use ottla_broker::{Broker, BrokerCommand};
use ottla_machine::{Event, Inspect, Machine, Time};

use super::World;
use super::member::GROUP;
use super::peace::AWAY_MS;
use super::truth::LETTERS;

/// The gauges of the topic [`LETTERS`] from all nodes: name, partition (if any) and value.
#[derive(Default)]
struct Samples(Vec<(&'static str, Option<i32>, i64)>);

impl Inspect for Samples {
    fn counter(&mut self, _: &'static str, _: &[(&'static str, &str)], _: u64) {}

    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64) {
        if labels.contains(&("topic", LETTERS)) {
            let partition = labels.iter().find(|(label, _)| *label == "partition");
            let partition = partition.map(|(_, index)| index.parse().expect("an index"));
            self.0.push((name, partition, value));
        }
    }
}

impl Samples {
    fn sum(&self, name: &str, partition: Option<i32>) -> i64 {
        let matching = self.0.iter().filter(|it| (it.0, it.1) == (name, partition));
        matching.map(|it| it.2).sum()
    }
}

impl World {
    /// Whether there is a group, and there are nodes without a vote and without some replicas.
    pub fn suits_monitoring(&self) -> bool {
        let shape = &self.shape;
        (shape.nodes, shape.voters, shape.replicas, shape.partitions) == (5, 3, 3, 3)
            && shape.members > 0
            && shape.transactors == 0
            && !shape.moves
            && !shape.is_laborious()
    }

    /// Sums over all nodes count each partition once, and the group's lag covers every partition.
    pub fn check_metrics(&mut self) -> Result<(), String> {
        self.start_calmly()?;
        self.gets_on("every client makes progress again")?;
        // A group has lag only where it has committed an offset.
        self.within("the group has committed in every partition", |world| {
            let coordinators = world.brokers().flat_map(Broker::groups);
            let mut groups = coordinators.filter_map(|(_, groups, _)| groups.group(GROUP));
            groups.any(|group| (0..3).all(|index| group.commit(LETTERS, index).is_some()))
        })?;
        self.rest_clients()?;
        self.within("all replicas have caught up", World::is_settled)?;
        for life in self.nodes.values_mut().filter_map(|node| node.up.as_mut()) {
            life.events
                .push_back(Event::Command(BrokerCommand::RefreshEndOffsets));
        }
        self.within("the end offsets have arrived", |world| {
            world.brokers().all(|it| it.has_refreshed_end_offsets(0))
        })?;
        let mut samples = Samples::default();
        self.brokers().for_each(|it| it.inspect(&mut samples));
        let logs = self.brokers().flat_map(Broker::logs);
        let letters = logs.filter(|log| log.topic == LETTERS);
        let ends: BTreeMap<i32, i64> = letters
            .map(|it| (it.id.index, it.high_watermark.0))
            .collect();
        assert_eq!(samples.sum("kafka_topic_partitions", None), 3);
        assert_eq!(samples.sum("ottla_consumergroup_stale_partitions", None), 0);
        let lags = samples
            .0
            .iter()
            .filter(|it| it.0 == "kafka_consumergroup_lag");
        assert_eq!(lags.count(), 3);
        let mut total = 0;
        for (index, end) in ends {
            let of = |name| samples.sum(name, Some(index));
            assert_eq!(of("kafka_topic_partition_current_offset"), end);
            assert_eq!(of("kafka_topic_partition_in_sync_replica"), 3);
            let lag = of("kafka_consumergroup_lag");
            assert_eq!(of("kafka_consumergroup_current_offset") + lag, end);
            total += lag;
        }
        assert_eq!(samples.sum("kafka_consumergroup_lag_sum", None), total);
        Ok(())
    }

    /// No node turns unready when the active controller fails. All do when the majority is lost,
    /// and all recover with it.
    pub fn check_readiness(&mut self) -> Result<(), String> {
        self.start_calmly()?;
        self.rest_clients()?;
        let first = self.active_controller();
        self.end(first, AWAY_MS, false);
        self.stays("all other nodes are ready", 15_000, World::is_ready)?;

        // The survivor is the active controller, which is the last node to notice.
        let survivor = self.active_controller();
        let second = (1..=3).find(|id| ![first, survivor].contains(id));
        self.end(second.expect("there are three voters"), AWAY_MS, false);
        let lost = |world: &World| {
            let mut reasons = world.brokers().map(Broker::unready_reason);
            reasons.all(|reason| reason.is_some_and(|it| it.contains("quorum")))
        };
        let limit = self.now.after_ms(12_000);
        self.within("every node reports the lost quorum", lost)?;
        assert!(self.now <= limit, "the lost quorum was reported late");
        self.stays("no node is ready", 10_000, lost)?;

        self.node(first).up_at = self.now;
        self.within("every node is ready again", World::is_ready)
    }

    fn start_calmly(&mut self) -> Result<(), String> {
        self.heal();
        self.truth.calm = true;
        self.within("the cluster is complete", World::is_whole)?;
        self.gets_on("every client makes progress")
    }

    fn rest_clients(&mut self) -> Result<(), String> {
        self.clients.iter_mut().for_each(|it| it.work.rest());
        self.within("every client has finished", |world| {
            world.clients.iter().all(|it| it.next_at == Time::NEVER)
        })
    }

    /// Runs for `ms` and checks `holds` after every step.
    fn stays(&mut self, what: &str, ms: i64, holds: impl Fn(&World) -> bool) -> Result<(), String> {
        let until = self.now.after_ms(ms);
        while self.now < until {
            self.step()?;
            if !holds(self) {
                return Err(format!("it is no longer true that {what}"));
            }
        }
        Ok(())
    }

    fn brokers(&self) -> impl Iterator<Item = &Broker> {
        let lives = self.nodes.values().filter_map(|node| node.up.as_ref());
        lives.map(|life| &life.broker)
    }

    fn is_ready(&self) -> bool {
        self.brokers().all(|it| it.unready_reason().is_none())
    }

    fn active_controller(&self) -> i32 {
        let leads = |broker: &Broker| broker.metadata_log().is_some_and(|log| log.leads);
        let found = self.serving().find(|(_, life)| leads(&life.broker));
        found.expect("the cluster has a controller").0
    }
}
