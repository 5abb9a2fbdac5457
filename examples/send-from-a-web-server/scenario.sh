need curl
start_node
ottla topic create orders

PORT=0 start
await "the server's URL" has_lines 1 output
response=$(curl --silent --show-error --noproxy '*' --data paid "$(output)/7")
stop
expect "the response has the record's position" '{"partition":0,"offset":0}' "$response"
expect "the topic has the record" "7 paid" "$(records orders '%k %s')"
