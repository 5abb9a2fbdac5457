maven compile
download_jars
start_node
ottla topic create orders invoices orders-dlt --partitions 3
seq 300 | sed 's/.*/&:&/' | ottla produce orders --key-separator :

echo "Starting the Spring application."
start java -cp "target/classes:$classpath" shop.Billing "--spring.kafka.bootstrap-servers=$OTTLA_BOOTSTRAP"
await "the invoices" has_lines 297 records invoices
await "the dead letters" has_lines 3 records orders-dlt
stop 143 # a JVM's exit code after SIGTERM

expect "each good order has one invoice" "$(seq 300 | grep -v '00$')" "$(records invoices | sort -n)"
expect "each bad order has one dead letter" "$(seq 100 100 300)" "$(records orders-dlt | sort -n)"
