//! Marks and jobs: a partition moves only after its records are done, and none is skipped.

use std::time::Duration;

use ottla::Broker;
use ottla::client::{Blocking, Dispatch, Ended, Job, Processing, Processor, TopicPartition};

use super::{Outcome, TIMEOUT, batch, fill, member, numbers, offsets, producer, read, until};

fn next_job(processor: &Processor) -> Job {
    match processor.next().wait().unwrap() {
        Dispatch::Job(job) => job,
        other => panic!("expected a job: {other:?}"),
    }
}

#[test]
fn revoked_partition_waits_for_its_marks() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(3));
    let id = TopicPartition::new("t", 0);
    let consumer = member(&broker, "t")
        .set("enable.auto.offset.store", false)
        .build()?;
    assert_eq!(read(&consumer, 3), numbers(3));
    consumer.mark_done(&id, 0)?;
    consumer.mark_done(&id, 2)?;
    assert!(consumer.poll(1, Duration::ZERO).wait()?.is_none());
    consumer.unsubscribe()?;
    fill(&broker, 0, &["3".into()]);
    let successor = member(&broker, "t").build()?;
    until("the rebalance", || {
        broker.group("g").unwrap().members.len() == 2
    });
    assert!(successor.assignment()?.is_empty());
    consumer.mark_done(&id, 1)?;
    assert_eq!(read(&successor, 1), ["3"]);
    Ok(())
}

#[test]
fn ended_processing_returns_the_unfinished_records_again() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(3));
    let consumer = member(&broker, "t").build()?;
    let processor = consumer.process(Processing::default())?;
    let jobs = [(); 3].map(|()| next_job(&processor));
    assert!(batch(&consumer, 1).is_err());
    processor.complete(jobs[0].id)?;
    processor.complete(jobs[2].id)?;
    processor.end()?;
    // This result is too late to count.
    processor.complete(jobs[1].id)?;
    assert_eq!(read(&consumer, 2), ["1", "2"]);
    consumer.close(TIMEOUT).wait()?;
    assert_eq!(offsets(&broker), [1]);
    Ok(())
}

#[test]
fn stuck_handler_is_reported_and_loses_its_partition() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(2));
    let (sender, log) = std::sync::mpsc::channel();
    let builder = member(&broker, "t").set("max.poll.interval.ms", 300);
    let consumer = builder
        .log(move |_, line| drop(sender.send(line.to_string())))
        .build()?;
    let processor = consumer.process(Processing::default())?;
    let (_stuck, second) = (next_job(&processor), next_job(&processor));
    processor.complete(second.id)?;
    while !log
        .recv_timeout(TIMEOUT)?
        .starts_with("offset 0 of t-0 is not done")
    {}
    fill(&broker, 0, &numbers(1));
    until("the loss", || {
        consumer.metrics().unwrap().partitions_lost == 1
    });
    assert_eq!(read(&member(&broker, "t").build()?, 2), numbers(2));
    Ok(())
}

#[test]
fn job_does_not_keep_its_fetch_in_memory() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(100));
    let processor = member(&broker, "t")
        .build()?
        .process(Processing::default())?;
    next_job(&processor);
    let record = next_job(&processor).record;
    assert_eq!(record.value(), Some(&b"1"[..]));
    assert_eq!(record.next_offset().offset, 2);
    assert!(record.chunk().data().len() < 20);
    Ok(())
}

#[test]
fn handler_times_out() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let processor = member(&broker, "t")
        .build()?
        .process(Processing::default())?;
    assert_eq!(processor.timeout(TIMEOUT, async { 7 }).wait()?, 7);
    let hung = processor.timeout(Duration::from_millis(10), std::future::pending::<()>());
    assert!(hung.wait().unwrap_err().message().contains("within 10 ms"));
    Ok(())
}

#[test]
fn transaction_with_explicit_offsets_aborts_after_a_loss() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(2));
    let consumer = member(&broker, "t").set("client.id", "slow").build()?;
    let producer = producer(&broker).set("transactional.id", "x").build()?;
    let mut transaction = producer.begin_for(&consumer).wait()?;
    read(&consumer, 1);
    broker.expire_member("g", "slow")?;
    until("the loss", || {
        consumer.metrics().unwrap().partitions_lost == 1
    });
    // The partition has returned, but another member may have processed the record meanwhile.
    assert_eq!(read(&consumer, 1), ["0"]);
    transaction.send_offsets(vec![(TopicPartition::new("t", 0), 1.into()).into()])?;
    assert_eq!(transaction.commit().wait()?, Ended::Rebalanced);
    assert!(offsets(&broker).is_empty());
    assert_eq!(read(&consumer, 2), numbers(2));
    Ok(())
}
