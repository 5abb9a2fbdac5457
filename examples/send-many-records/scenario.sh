start_node
ottla topic create events

seq 10000 | run_program
expect "the topic has all lines in order" "$(seq 10000)" "$(records events)"
