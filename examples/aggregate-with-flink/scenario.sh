download_jars
start_node
ottla topic create orders totals --partitions 3

# For three minutes, Ada spends 100 cents each second, and Bob 250.
for second in $(seq 0 179); do
    placed=$(printf '2026-01-31 09:%02d:%02d' $((second / 60)) $((second % 60)))
    echo "ada {\"customer\":\"ada\",\"cents\":100,\"placed\":\"$placed\"}"
    echo "bob {\"customer\":\"bob\",\"cents\":250,\"placed\":\"$placed\"}"
done | ottla produce orders --key-separator ' '

echo "Running the Flink job."
java -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "$classpath" Totals.java "$OTTLA_BOOTSTRAP"

await "the last commit" has_lines 6 records totals
expected=$(printf '{"since":"2026-01-31 09:0%s:00","customer":"%s","cents":%s}\n' \
    0 ada 6000 0 bob 15000 1 ada 6000 1 bob 15000 2 ada 6000 2 bob 15000)
expect "each customer has one sum per minute" "$expected" "$(records totals | sort)"
