//! Writes the input, or queues it for `--feed`. It connects to the cluster directly, so the proxy's
//! faults spare it.

use std::time::Duration;

use ottla::Broker;
use ottla::client::{Admin, Producer};
use ottla::schemas::{Part, Registry, SchemaId};
use ottla_operations::records::{Codec, Draft, Encoding};

use crate::check::Fed;
use crate::history::{Partition, Position};
use crate::input::Input;
use crate::session::{Halt, Session};
use crate::spec::Spec;

/// With `--transactional-input`, one of this many records is aborted.
const ABORT_EVERY: usize = 10;
/// Neither UTF-8 nor JSON, and without the first byte of a record that names a schema.
const MALFORMED: &[u8] = b"{\xffmalformed";

pub struct Feeder {
    /// The inputs so far.
    pub fed: Vec<Fed>,
    /// All inputs, including those that have been fed.
    pub inputs: Vec<Input>,
    is_transactional: bool,
    producer: Producer,
    codec: Codec,
}

impl Feeder {
    pub fn new(
        spec: &Spec,
        broker: &Broker,
        registry: &Registry,
        mut inputs: Vec<Input>,
    ) -> Result<Feeder, Halt> {
        let codec = Codec::default().with_registry(Some(registry.clone()));
        if let Some(schema) = &spec.schema {
            for topic in &spec.topics {
                let id = registry.register(&Part::Value.subject(topic), schema, false);
                let id = id.map_err(|why| format!("cannot register --schema: {why}"))?;
                for input in &mut inputs {
                    let partners = input.partners.iter_mut().map(|(topic, it)| (&*topic, it));
                    for (own, draft) in partners.chain([(&input.topic, &mut input.draft)]) {
                        if own == topic {
                            encode(&codec, &input.id, draft, id)?;
                        }
                    }
                }
            }
        }
        let is_transactional = spec.options.transactional_input;
        let mut builder = Producer::builder(broker.bootstrap()).log(|_, _| {});
        if is_transactional {
            builder = builder.set("transactional.id", "ottla-chaos-input");
        }
        Ok(Feeder {
            fed: Vec::new(),
            inputs,
            is_transactional,
            producer: builder.build().map_err(failed)?,
            codec,
        })
    }

    pub fn admin(&self) -> Admin {
        self.producer.admin()
    }

    fn is_aborted(&self, index: usize) -> bool {
        self.is_transactional && index % ABORT_EVERY == ABORT_EVERY - 1
    }

    /// Returns once the first `end` inputs are acknowledged, or queued for `--feed`.
    pub fn feed_until(
        &mut self,
        end: usize,
        now: Duration,
        session: Session<'_>,
    ) -> Result<(), Halt> {
        while self.fed.len() < end {
            let first = self.fed.len();
            let is_aborted = self.is_aborted(first);
            let alike = (first..end).take_while(|it| self.is_aborted(*it) == is_aborted);
            let inputs = &self.inputs[first..first + alike.count()];
            let is_queued = inputs[0].topic.is_empty();
            let mut positions = match is_queued {
                true => (first..end)
                    .map(|it| Partition::default().at(it as i64))
                    .collect(),
                false => self.write(inputs.iter().flat_map(records), is_aborted, session)?,
            }
            .into_iter();
            for input in inputs {
                self.fed.push(Fed {
                    id: input.id.clone(),
                    key: input.draft.key.clone(),
                    position: positions.next().expect("each record has a position"),
                    copies: positions.by_ref().take(input.partners.len()).collect(),
                    at: now,
                    is_aborted,
                    is_queued,
                    is_retried: false,
                });
            }
        }
        Ok(())
    }

    /// Writes the first and the last `count` inputs again, like a retrying producer upstream.
    pub fn repeat(&mut self, count: usize, session: Session<'_>) -> Result<(), Halt> {
        let fed = self.fed.len();
        let is_chosen = |it: &usize| (*it < count || fed <= it + count) && !self.is_aborted(*it);
        let chosen: Vec<usize> = (0..fed).filter(is_chosen).collect();
        let inputs = chosen.iter().map(|it| &self.inputs[*it]);
        let positions = self.write(inputs.map(|it| (&it.topic, &it.draft)), false, session)?;
        for (input, position) in chosen.into_iter().zip(positions) {
            self.fed[input].copies.push(position);
        }
        Ok(())
    }

    /// Writes a record that no parser accepts to each input partition.
    pub fn write_malformed(&self, spec: &Spec, session: Session<'_>) -> Result<(), Halt> {
        let draft = |partition| Draft {
            key: Some(b"malformed".into()),
            value: Some(MALFORMED.into()),
            partition: Some(partition as i32),
            ..Draft::default()
        };
        let drafts: Vec<Draft> = (0..spec.partitions).map(draft).collect();
        let topics = spec.topics.iter();
        let records = topics.flat_map(|topic| drafts.iter().map(move |it| (topic, it)));
        self.write(records, false, session).map(drop)
    }

    fn write<'r>(
        &self,
        records: impl Iterator<Item = (&'r String, &'r Draft)>,
        is_aborted: bool,
        session: Session<'_>,
    ) -> Result<Vec<Position>, Halt> {
        let write = async {
            let transaction = match self.is_transactional {
                true => Some(self.producer.begin().await?),
                false => None,
            };
            let mut deliveries = Vec::new();
            for (topic, draft) in records {
                deliveries.push((topic, self.codec.send(&self.producer, topic, draft).await?));
            }
            let mut positions = Vec::new();
            for (topic, delivery) in deliveries {
                let written = delivery.await?;
                positions.push(Partition::new(topic, written.partition).at(written.offset));
            }
            match transaction {
                Some(transaction) if is_aborted => transaction.abort().await?,
                Some(transaction) => drop(transaction.commit().await?),
                None => {}
            }
            Ok(positions)
        };
        session.wait(write)?.map_err(failed)
    }
}

/// An input's own record, and then those of its partners.
pub fn records(input: &Input) -> impl Iterator<Item = (&String, &Draft)> {
    let partners = input.partners.iter().map(|(topic, draft)| (topic, draft));
    [(&input.topic, &input.draft)].into_iter().chain(partners)
}

fn encode(codec: &Codec, id: &str, draft: &mut Draft, schema: i32) -> Result<(), String> {
    draft.value_schema = Some(Encoding {
        id: SchemaId::Id(schema),
        message: None,
        original: None,
        allows_bare_string: true,
    });
    *draft = codec.encode(draft.clone()).map_err(|why| {
        format!("cannot encode the input with id {id}: {why}; pass matching records with --records")
    })?;
    Ok(())
}

fn failed(why: ottla::client::Error) -> Halt {
    Halt::Undecided(format!("cannot write the input: {why}"))
}
