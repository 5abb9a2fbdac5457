//! Cluster-wide totals, under the names that the JMX exporter gives to those of Kafka's
//! controllers. Every node reports them from its own metadata image, as every Kafka controller
//! does.

use ottla_machine::Inspect;
use ottla_metadata::Image;

/// Reports the numbers of brokers, topics and partitions.
pub(crate) fn inspect(image: &Image, is_controller: bool, out: &mut dyn Inspect) {
    let fenced = image.brokers().filter(|broker| broker.fenced).count();
    let (mut partitions, mut offline, mut displaced) = (0, 0, 0);
    for partition in image.topics().flat_map(|topic| &topic.partitions) {
        partitions += 1;
        offline += usize::from(!partition.has_leader());
        displaced += usize::from(partition.replicas.first() != Some(&partition.leader));
    }
    for (name, value) in [
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            usize::from(is_controller),
        ),
        (
            "kafka_controller_kafkacontroller_activebrokercount",
            image.brokers().count() - fenced,
        ),
        ("kafka_controller_kafkacontroller_fencedbrokercount", fenced),
        (
            "kafka_controller_kafkacontroller_globaltopiccount",
            image.topic_count(),
        ),
        (
            "kafka_controller_kafkacontroller_globalpartitioncount",
            partitions,
        ),
        (
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            offline,
        ),
        (
            "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
            displaced,
        ),
    ] {
        out.gauge(name, &[], value as i64);
    }
}
