start_node
ottla topic create uploads
# By default, the five attempts take 15 seconds.
ottla group config scanners --config share.retry.backoff.ms=20
ottla produce uploads --value relative --value /no/such/file --value /dev/null

start
await "the good job" has_lines 1 output
await "two dead letters" has_lines 2 records ottla-dlq.uploads.scanners
stop
expect "the good job runs once" "scanning /dev/null" "$(output)"
expect "the others become dead letters, after five attempts and after one" $'/no/such/file 5\nrelative 1' \
    "$(records ottla-dlq.uploads.scanners '%s %h' | sed -E 's/ .*delivery.count=([0-9]+).*/ \1/' | sort)"
