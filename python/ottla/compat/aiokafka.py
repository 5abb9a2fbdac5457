"""aiokafka's producer and consumer on Ottla's client. The errors, the structs and the admin client remain aiokafka's."""

from ottla.compat._consumer import AIOKafkaConsumer
from ottla.compat._producer import AIOKafkaProducer

__all__ = ["AIOKafkaConsumer", "AIOKafkaProducer"]
