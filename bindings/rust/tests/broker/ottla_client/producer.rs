//! The producer under faults.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use ottla::client::admin::{CreateTopic, DeleteTopic};
use ottla::client::{self, Admin, Blocking, ErrorKind, Message, Producer, Recovery};
use ottla::{Broker, NewTopic, Requests};

use super::{Outcome, TIMEOUT, numbers, producer, stored, until};

fn send_all(
    producer: &Producer,
    topic: &str,
    values: &[String],
) -> Result<Vec<i64>, client::Error> {
    let sends = values
        .iter()
        .map(|it| producer.send(topic, it.clone()).wait());
    let deliveries: Vec<_> = sends.collect::<Result<_, _>>()?;
    deliveries
        .into_iter()
        .map(|it| Ok(it.wait()?.offset))
        .collect()
}

#[test]
fn retries_store_each_record_once_and_in_order() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let producer = producer(&broker).set("batch.size", 200).build()?;
    let values = numbers(600);
    let mut offsets = send_all(&producer, "t", &values[..200])?;
    broker.lose_answer("Produce", Requests::next(3))?;
    offsets.extend(send_all(&producer, "t", &values[200..400])?);
    broker.refuse("Produce", "NOT_ENOUGH_REPLICAS", Requests::next(1))?;
    offsets.extend(send_all(&producer, "t", &values[400..])?);
    assert_eq!(offsets, Vec::from_iter(0..600));
    assert_eq!(stored(&broker, "t"), values);
    Ok(())
}

#[test]
fn leader_crash_loses_nothing_acknowledged() -> Outcome {
    let cluster = Broker::builder().nodes(3).topic("t", 1).start()?;
    let producer = producer(&cluster).set("batch.size", 200).build()?;
    let values = numbers(2_000);
    for (index, value) in values.iter().enumerate() {
        producer.send("t", value.clone()).wait()?;
        if index == 1_000 {
            cluster.crash_node(cluster.leader("t", 0)?)?;
        }
    }
    producer.close(TIMEOUT).wait()?;
    assert_eq!(stored(&cluster, "t"), values);
    Ok(())
}

#[test]
fn batch_that_is_too_large_for_the_topic_is_split() -> Outcome {
    for codec in ["none", "zstd"] {
        let topic = NewTopic::new("t", 1).set("max.message.bytes", "500");
        let broker = Broker::builder().new_topic(topic).start()?;
        let producer = producer(&broker).set("compression.type", codec);
        let producer = producer.set("linger.ms", 60_000).build()?;
        broker.lose_answer("Produce", Requests::next(1))?;
        assert_eq!(
            send_all(&producer, "t", &numbers(1_000))?,
            Vec::from_iter(0..1_000)
        );
        assert_eq!(stored(&broker, "t"), numbers(1_000));
        assert_eq!(producer.status()?.buffered_bytes, 0);
    }
    Ok(())
}

#[test]
fn expired_record_has_an_unknown_outcome_and_leaves_no_fatal_gap() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let producer = producer(&broker)
        .set("delivery.timeout.ms", 1_000)
        .build()?;
    producer.send("t", "first").wait()?.wait()?;
    broker.refuse("Produce", "NOT_LEADER_OR_FOLLOWER", Requests::all())?;
    let error = producer.send("t", "expired").wait()?.wait().unwrap_err();
    assert_eq!(
        (error.kind(), error.outcome()),
        (ErrorKind::TimedOut, client::Outcome::Unknown)
    );
    assert!(
        error.message().contains("NOT_LEADER_OR_FOLLOWER"),
        "{error}"
    );
    broker.heal()?;
    producer.send("t", "last").wait()?;
    producer.close(TIMEOUT).wait()?;
    assert_eq!(stored(&broker, "t"), ["first", "last"]);
    Ok(())
}

#[test]
fn memory_is_bounded_and_close_meets_its_deadline_while_the_broker_hangs() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let producer = producer(&broker).set("buffer.memory", 10_000).build()?;
    producer.send("t", "first").wait()?.wait()?;
    broker.pause()?;
    let sends = std::iter::repeat_with(|| producer.try_send("t", vec![0; 100]));
    let accepted = sends.take(200).take_while(Result::is_ok).count();
    let error = producer.try_send("t", vec![0; 100]).err().unwrap();
    assert_eq!(
        (error.kind(), error.recovery()),
        (ErrorKind::Full, Recovery::Retry)
    );
    until("a request", || {
        let waiting = producer.status().unwrap().partitions[0].waiting.clone();
        waiting.unwrap().contains("to acknowledge")
    });
    assert!(producer.status()?.buffered_bytes <= 10_000);
    let error = producer
        .close(Duration::from_millis(50))
        .wait()
        .unwrap_err();
    assert!(
        error
            .message()
            .starts_with(&format!("{accepted} records were not")),
        "{error}"
    );
    assert_eq!(error.outcome(), client::Outcome::Unknown);
    Ok(())
}

#[test]
fn unreachable_cluster_is_named_in_the_timeout() -> Outcome {
    let broker = Broker::new()?;
    broker.stop()?;
    let producer = producer(&broker).set("max.block.ms", 0).build()?;
    until("the cause", || {
        let error = producer.send("t", "v").wait().err().unwrap();
        assert_eq!(error.outcome(), client::Outcome::NotWritten);
        error
            .message()
            .contains(&format!("{} refused", broker.bootstrap()))
    });
    Ok(())
}

#[test]
fn producer_follows_a_recreated_topic() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let (producer, admin) = (
        producer(&broker).build()?,
        Admin::builder(broker.bootstrap()).build()?,
    );
    producer.send("t", "old").wait()?.wait()?;
    admin.run(DeleteTopic { topic: "t".into() }).wait()?;
    admin.run(CreateTopic::new("t", 2)).wait()?;
    for partition in [0, 1] {
        let at = producer
            .send("t", Message::new("new").partition(partition))
            .wait()?
            .wait()?;
        assert_eq!((at.partition, at.offset), (partition, 0));
    }
    Ok(())
}

#[test]
fn threads_share_a_producer_and_keep_their_own_order() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let producer = producer(&broker).set("buffer.memory", 4_096).build()?;
    std::thread::scope(|scope| {
        for thread in ["a", "b", "c"] {
            let values: Vec<_> = numbers(1_000)
                .iter()
                .map(|it| format!("{thread}{it}"))
                .collect();
            let producer = &producer;
            scope.spawn(move || assert!(send_all(producer, "t", &values).unwrap().is_sorted()));
        }
    });
    let mut values = stored(&broker, "t");
    values.sort();
    values.dedup();
    assert_eq!(values.len(), 3_000);
    Ok(())
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn acknowledgement_does_not_wake_the_futures_of_other_records() -> Outcome {
    let broker = Broker::builder().topic("t", 1).topic("stuck", 1).start()?;
    let stuck = Requests::all().topic("stuck");
    broker.refuse("Produce", "NOT_ENOUGH_REPLICAS", stuck)?;
    let builder = producer(&broker).set("topic.metadata.propagation.max.ms", 600_000);
    // A retry must not share a request with the healthy topic.
    let builder = builder.set("retry.backoff.ms", 600_000);
    let producer = builder.set("retry.backoff.max.ms", 600_000).build()?;
    producer.send("t", "first").wait()?.wait()?;
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(woken.clone());
    let context = &mut Context::from_waker(&waker);
    let delivery = pin!(producer.send("stuck", "v").wait()?);
    let (flush, send) = (
        pin!(producer.flush(TIMEOUT)),
        pin!(producer.send("no", "v")),
    );
    assert!(delivery.poll(context).is_pending());
    assert!(flush.poll(context).is_pending() && send.poll(context).is_pending());
    until("the rejection", || {
        let waiting = producer.status().unwrap().partitions[0].waiting.clone();
        waiting.unwrap().contains("NOT_ENOUGH_REPLICAS")
    });
    send_all(&producer, "t", &numbers(3))?;
    assert!(!woken.0.load(Ordering::SeqCst));
    assert!(producer.close(Duration::ZERO).wait().is_err());
    assert!(woken.0.load(Ordering::SeqCst));
    Ok(())
}

#[test]
fn commit_waits_for_a_waiting_send_and_fails_with_it() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let builder = producer(&broker).set("topic.metadata.propagation.max.ms", 0);
    let producer = builder.set("transactional.id", "x").build()?;
    for (topic, commits) in [("missing", false), ("t", true)] {
        let transaction = producer.begin().wait()?;
        broker.pause()?;
        let mut send = pin!(producer.send(topic, "v"));
        assert!(Blocking::wait_for(send.as_mut(), Duration::ZERO).is_pending());
        broker.resume()?;
        assert_eq!(transaction.commit().wait().is_ok(), commits);
        assert_eq!(send.wait().is_ok(), commits);
    }
    assert_eq!(stored(&broker, "t"), ["v"]);
    Ok(())
}

#[test]
fn failures_of_an_application_that_never_flushes_are_all_counted() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    broker.refuse("Produce", "INVALID_RECORD", Requests::all())?;
    let producer = producer(&broker).build()?;
    for _ in 0..40 {
        producer.send("t", "v").wait()?.done(TIMEOUT).wait()?;
    }
    let error = producer.flush(TIMEOUT).wait().unwrap_err();
    assert!(error.message().starts_with("40 records"), "{error}");
    Ok(producer.close(TIMEOUT).wait()?)
}

#[test]
fn timeouts_hold_while_the_log_blocks_the_clients_thread() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    broker.refuse("Produce", "INVALID_RECORD", Requests::next(1))?;
    let (enter, entered) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let blocks = move |level, _: &str| {
        if level == client::Level::Warn && enter.send(()).is_ok() {
            let _ = released.recv_timeout(TIMEOUT);
        }
    };
    let producer = producer(&broker).log(blocks).build()?;
    producer.send("t", "rejected").wait()?;
    entered.recv_timeout(TIMEOUT)?;
    drop(entered);
    producer.send("t", "waits").wait()?;
    let short = Duration::from_millis(50);
    let start = Instant::now();
    let flushed = producer.flush(short).wait();
    let closed = producer.close(short).wait();
    assert!(start.elapsed() < TIMEOUT / 2, "they waited for the log");
    drop(release);
    assert_eq!(flushed.unwrap_err().kind(), ErrorKind::TimedOut);
    assert!(closed.unwrap_err().message().contains("not delivered"));
    Ok(())
}

#[test]
fn denied_producer_id_fails_a_send_unless_idempotence_is_optional() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let denial = "CLUSTER_AUTHORIZATION_FAILED";
    let optional = || producer(&broker).set("enable.idempotence", "if_allowed");
    broker.lose_answer("Produce", Requests::next(1))?;
    optional().build()?.send("t", "once").wait()?.wait()?;
    broker.refuse("InitProducerId", denial, Requests::all())?;
    optional().build()?.send("t", "denied").wait()?.wait()?;
    let leader_only = optional().set("acks", 1).build()?;
    leader_only.send("t", "acks=1").wait()?.wait()?;
    let required = producer(&broker).build()?;
    let error = required.send("t", "failed").wait()?.wait().unwrap_err();
    assert_eq!(error.code(), Some(denial));
    assert_eq!(stored(&broker, "t"), ["once", "denied", "acks=1"]);
    Ok(())
}
