"""The pytest fixtures ``kafka`` and ``kafka_broker``.

.. code-block:: python

    @pytest.mark.kafka(topics={"orders": 3})
    def test_orders(kafka):
        producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})

``pytest --kafka HOST:PORT`` runs the same tests against an external cluster. Tests that need an
embedded broker are skipped, and the topics and groups that a test created are deleted after it.
``--ottla-kafka`` does the same, also in a project that has its own ``--kafka``.
"""

from _ottla_pytest import kafka, kafka_broker, kafka_brokers, pytest_addoption, pytest_configure, pytest_load_initial_conftests

__all__ = ["kafka", "kafka_broker", "kafka_brokers", "pytest_addoption", "pytest_configure", "pytest_load_initial_conftests"]
