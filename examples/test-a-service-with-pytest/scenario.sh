need_python ottla pytest confluent_kafka
python3 -B -m pytest --verbose -p no:cacheprovider
