"""Single faults with a measured outcome, on Ottla and on Apache Kafka."""
