start_node
ottla topic create orders

start
finish
expect "the program prints the record's offset" "stored at offset 0" "$(output)"
expect "the topic has the record" "7 paid source=shop" "$(records orders '%k %s %h')"
