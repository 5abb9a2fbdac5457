//! An embedded cluster: acknowledged records survive the loss of any node and network partitions.

use std::time::Duration;

use ottla::{Broker, Builder, Error, ErrorKind, Record, Requests};

fn three() -> Builder {
    Broker::builder().nodes(3).topic("letters", 1)
}

fn values(broker: &Broker) -> Vec<String> {
    let records = broker.records("letters").expect("they are read");
    records.iter().map(Record::value_text).collect()
}

#[test]
fn cluster_survives_the_loss_of_any_node() -> Result<(), Error> {
    let cluster = three().start()?;
    assert_eq!(cluster.bootstrap().split(',').count(), 3);
    let mut sent = Vec::new();
    for (number, end) in [Broker::stop_node, Broker::crash_node]
        .into_iter()
        .enumerate()
    {
        let leader = cluster.leader("letters", 0)?;
        sent.push(format!("before {number}"));
        cluster.produce("letters", sent[2 * number].clone())?;
        end(&cluster, leader)?;
        assert_ne!(cluster.leader("letters", 0)?, leader);
        sent.push(format!("after {number}"));
        cluster.produce("letters", sent[2 * number + 1].clone())?;
        assert_eq!(values(&cluster), sent);
        cluster.start_node(leader)?;
    }
    cluster.power_cut()?;
    cluster.start()?;
    assert_eq!(values(&cluster), sent);
    Ok(())
}

#[test]
fn isolated_leader_is_replaced_and_rejoins() -> Result<(), Error> {
    let cluster = three().start()?;
    cluster.produce("letters", "before")?;
    let old = cluster.isolate_leader("letters", 0)?;
    let new = cluster.leader("letters", 0)?;
    assert_ne!(new, old);
    cluster.produce("letters", "meanwhile")?;
    cluster.heal()?;
    // The remaining nodes cannot form a majority without it.
    cluster.start_node(old)?;
    cluster.stop_node(new)?;
    cluster.produce("letters", "afterwards")?;
    assert_eq!(values(&cluster), ["before", "meanwhile", "afterwards"]);
    Ok(())
}

#[test]
fn a_majority_is_needed() -> Result<(), Error> {
    let cluster = three().start()?;
    cluster.crash_node(1)?;
    cluster.cut(2, 3)?;
    let error = cluster.leader("letters", 0).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Stopped, "{error}");
    cluster.heal()?;
    cluster.produce("letters", "two are enough")?;
    cluster.crash()?;
    cluster.start_node(2)?;
    assert!(cluster.is_running() && cluster.topics().is_err());
    cluster.start_node(3)?;
    assert_eq!(values(&cluster), ["two are enough"]);
    Ok(())
}

#[test]
fn cluster_restarts_from_its_directory() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("data");
    for sent in [vec![], vec!["1"], vec!["1", "2"]] {
        let cluster = three().directory(&path).start()?;
        assert_eq!(values(&cluster), sent);
        cluster.produce("letters", (sent.len() + 1).to_string())?;
    }
    let wrong = |builder: Builder| {
        builder
            .directory(&path)
            .start()
            .err()
            .expect("it is refused")
    };
    for (builder, count) in [(Broker::builder(), 1), (Broker::builder().nodes(5), 5)] {
        let why = wrong(builder).to_string();
        let said = format!("holds the data of 3 nodes, not of {count}: set nodes to 3");
        assert!(why.contains(&said), "{why}");
    }
    Ok(())
}

#[test]
fn time_passes_for_all_nodes() -> Result<(), Error> {
    let cluster = three().start()?;
    cluster.produce("letters", "old")?;
    cluster.advance(Duration::from_secs(86_400))?;
    assert_eq!(values(&cluster), ["old"]);
    cluster.advance(Duration::from_secs(8 * 86_400))?;
    assert!(values(&cluster).is_empty());
    cluster.crash_node(2)?;
    let why = cluster.advance(Duration::from_secs(1)).unwrap_err();
    assert!(
        why.to_string().contains("start those that are stopped"),
        "{why}"
    );
    Ok(())
}

#[test]
fn topics_can_be_created_with_any_node_down() -> Result<(), Error> {
    let cluster = three().start()?;
    for node in 1..=3 {
        cluster.crash_node(node)?;
        let topic = format!("without-{node}");
        cluster.create_topic(&topic, 3, &[])?;
        for partition in 0..3 {
            assert_ne!(cluster.leader(&topic, partition)?, node);
        }
        cluster.start_node(node)?;
    }
    Ok(())
}

#[test]
fn a_reset_heals_and_empties_a_cluster() -> Result<(), Error> {
    let cluster = three().start()?;
    for topic in ["letters", "others"] {
        cluster.produce(topic, "a letter")?;
    }
    cluster.refuse("*", "UNKNOWN_SERVER_ERROR", Requests::all())?;
    cluster.isolate(1)?;
    cluster.reset()?;
    let topics = cluster.topics()?;
    assert_eq!(
        topics.iter().map(|topic| &*topic.name).collect::<Vec<_>>(),
        ["letters"]
    );
    assert!(values(&cluster).is_empty());
    Ok(())
}

#[test]
fn invalid_cluster_options_are_rejected() -> Result<(), Error> {
    for (builder, said) in [
        (Broker::builder().nodes(0), "nodes must be at least 1"),
        (three().nodes(10), "nodes must be between 1 and 9"),
        (
            three().set("node.id", "7"),
            "node.id cannot be set for a cluster",
        ),
        (
            three().listen("127.0.0.1:9092"),
            "the nodes of a cluster cannot share a port",
        ),
    ] {
        let error = builder.start().err().expect("it cannot be had");
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(error.to_string().contains(said), "{error}");
    }
    let alone = Broker::new()?;
    assert_eq!(
        alone.leader("letters", 0).unwrap_err().code(),
        Some("UNKNOWN_TOPIC_OR_PARTITION")
    );
    for error in [alone.cut(1, 2), alone.isolate(1), alone.cut_clients(1)] {
        let why = error.unwrap_err().to_string();
        assert!(why.contains("set nodes to 2 or more"), "{why}");
    }
    let why = alone.stop_node(2).unwrap_err().to_string();
    assert_eq!(why, "there is no node 2: the node ids are 1");
    Ok(())
}
