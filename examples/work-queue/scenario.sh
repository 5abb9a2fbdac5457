start_node
# Dead letters need this level once per cluster. Kafka before 4.4 cannot open the data afterwards.
ottla cluster feature upgrade share.version=2 --yes
ottla topic create uploads
ottla topic create dlq.uploads --config errors.deadletterqueue.group.enable=true
ottla group config scanners --config share.auto.offset.reset=earliest \
    --config errors.deadletterqueue.topic.name=dlq.uploads --config errors.deadletterqueue.copy.record.enable=true
ottla produce uploads --value relative --value /no/such/file --value /dev/null

start
await "the good job" has_lines 1 output
await "two dead letters" has_lines 2 records dlq.uploads
stop
expect "the good job runs once" "scanning /dev/null" "$(output)"
expect "the others become dead letters, after five attempts and after one" $'/no/such/file 5\nrelative 1' \
    "$(records dlq.uploads '%s %h' | sed -E 's/ .*delivery.count=([0-9]+).*/ \1/' | sort)"
