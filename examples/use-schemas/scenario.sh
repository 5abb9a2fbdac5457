start_node --schema-registry 127.0.0.1:0
ottla topic create orders

case $program in
orders.*)
    start
    finish
    expect "the program reads the record that it wrote" '{"id":7,"customer":"Ada"}' "$(output | tr -d ' ')"
    expect "other clients decode it with the registered schema" '{"id":7,"customer":"Ada"}' "$(records orders)"
    ;;
references.py)
    start
    finish
    expect "the value survives encoding and decoding" "{'amount': {'cents': 250}}" "$(output)"
    ;;
*)
    echo '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}' >"$work/order.avsc"
    ottla produce orders --value garbage
    ottla produce orders --value '{"id": 7}' --value-schema "$work/order.avsc"
    start
    await "two records" has_lines 2 output
    stop
    expect "the consumer skips the record without a schema" $'skipping b\'garbage\'\n{\'id\': 7}' "$(output)"
    expect "it has committed both" "Empty at offset 2" "$(group_state audit)"
    ;;
esac
