#!/bin/sh
# Stands in for `docker` in test_chaos.py. A container is a process that signals to this command do not
# reach, with only the variables that --env names. A file named after its label has its process id.
verb=$1
shift
for last in "$@"; do :; done
case $verb in
run)
    echo "$@" >> engine.log
    variables=
    while [ "$1" != image ]; do
        case $1 in
        --label=*) label=${1#--label=} ;;
        --env=*) variables="$variables ${1#--env=}=$(printenv "${1#--env=}")" ;;
        esac
        shift
    done
    shift
    env -i $variables setsid "$@" &
    echo $! > "$label"
    wait $!
    ;;
ps) ls "${last#label=}" ;;
kill) kill -KILL "$(cat "$last")" ;;
rm) rm "$last" ;;
esac
