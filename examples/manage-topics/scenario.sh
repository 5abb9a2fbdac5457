start_node

start
finish
expect "the program describes its new topic" "payments has 3 partitions" "$(output | sed -n 1p)"
expect "the cluster has the topic" "Partitions  3" "$(ottla topic describe payments | grep ^Partitions)"
if [[ $program == *.py ]]; then
    expect "the program prints a group's lag" "payments-0 has a lag of 0" "$(output | sed 1d)"
fi
