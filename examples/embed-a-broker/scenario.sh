printed=$(run_program)
expect "the program prints the address of its broker" "bootstrap.servers=127.0.0.1:${printed##*:}" "$printed"
