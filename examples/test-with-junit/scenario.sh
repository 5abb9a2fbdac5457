need ottla
maven test
echo "ok: the tests pass"
