need_python duckdb
start_node
ottla topic create orders totals
printf 'ada {"total": 1}\nbob {"total": 2}\nada {"total": 4}\n' | ottla produce orders --key-separator ' '

start
finish
expect "the query sums the orders of each customer" "[('ada', '5'), ('bob', '2')]" "$(output)"
expect "the result is in a topic too" $'ada 5\nbob 2' "$(records totals '%k %s')"
