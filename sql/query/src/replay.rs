//! Computes the results of a stateless query again, for given offsets of its topic.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::TopicPartition;
use ottla_operations::units::now_ms;
use ottla_sql_dialect::{Query, StreamingPlan};
use ottla_sql_engine::{Dataflow, Options, Output, PartitionId};
use ottla_sql_formats::{Decoder, Schemas};
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::error::Result;
use crate::feed::input_of;
use crate::reader::{Reader, Run, stored_offsets};
use crate::resources::Resources;

/// All that determines a query's results. Iceberg tables store it, so it must stay readable.
#[derive(Serialize, Deserialize)]
pub struct Recipe {
    /// The definition.
    pub query: Query,
    /// The id of each source topic, by name.
    pub topic_ids: BTreeMap<String, String>,
}

/// A read that returns a query's results instead of records.
pub struct Replay {
    reader: Reader,
    decoder: Decoder,
    dataflow: Dataflow,
}

impl Replay {
    /// `plan` has no join and no aggregate. `ranges` has the offsets of each partition.
    pub fn new(
        cluster: &Cluster,
        resources: &Resources,
        plan: &StreamingPlan,
        ranges: &[Range<i64>],
    ) -> Result<Replay> {
        let options = Options {
            limits: resources.limits().engine(),
            ..Options::default()
        };
        let mut dataflow = Dataflow::compile(&resources.state()?, plan, &options)?;
        dataflow.emit_all_changes();
        let [source] = dataflow.sources() else {
            unreachable!("the plan has no join");
        };
        let schemas = Schemas::new(cluster.registry().cloned());
        let partitions = (0..).map(|it| TopicPartition::new(source.relation.topic.as_str(), it));
        Ok(Replay {
            reader: Reader::new(cluster, partitions.zip(ranges.iter().cloned()).collect())?,
            decoder: Decoder::new(&source.relation, Some(&source.needed), &schemas)?,
            dataflow,
        })
    }

    /// Like [`Replay::new`], for those of the `wanted` offsets that the topic has, if there are any.
    pub async fn within(
        cluster: &Cluster,
        resources: &Resources,
        plan: &StreamingPlan,
        wanted: &[Range<i64>],
    ) -> Result<Option<Replay>> {
        let topic = cluster.topic_of(&plan.sources[0].relation).await?;
        let mut ranges = stored_offsets(cluster, &topic).await?;
        ranges.truncate(wanted.len());
        for (range, wanted) in ranges.iter_mut().zip(wanted) {
            let clamp = |offset: i64| offset.clamp(range.start, range.end);
            *range = clamp(wanted.start)..clamp(wanted.end);
        }
        if ranges.iter().all(Range::is_empty) {
            return Ok(None);
        }
        Replay::new(cluster, resources, plan, &ranges).map(Some)
    }

    /// The number of offsets that are left.
    pub fn remaining(&self) -> u64 {
        self.reader.remaining()
    }

    /// The next results, in the order of each partition, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Output>>> {
        let Some(runs) = self.reader.next().await? else {
            return Ok(None);
        };
        let mut outputs = Vec::new();
        for run in &runs {
            self.process(run, &mut outputs)?;
        }
        Ok(Some(outputs))
    }

    fn process(&mut self, run: &Run, outputs: &mut Vec<Output>) -> Result {
        let id = PartitionId {
            source: 0,
            partition: run.partition().partition,
        };
        let end = run.records().last().expect("a run has records").offset + 1;
        let input = input_of(self.decoder.decode(run.records())?);
        let now_ms = now_ms();
        self.dataflow.push(id, input, now_ms)?;
        // Every partition counts as complete, so that the merge waits for none.
        self.dataflow.set_progress(id, end, Some(end));
        while let Some(output) = self.dataflow.step(now_ms)? {
            outputs.push(output);
        }
        outputs.push(self.dataflow.checkpoint()?.output);
        assert_eq!(
            self.dataflow.offset(id),
            Some(end),
            "no record stays queued"
        );
        Ok(())
    }
}
