start_node
ottla topic create orders
ottla produce orders --value paid --value shipped

start
await "two records" has_lines 2 output
stop
expect "the worker prints each record" $'0: paid\n1: shipped' "$(output)"
expect "after SIGTERM, it has committed both and left the group" "Empty at offset 2" "$(group_state billing)"
