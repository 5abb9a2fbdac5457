#!/bin/sh
# Collects the files that the image takes from Debian's busybox-static and ca-certificates.
set -eu
base=${1:?usage: base.sh DIRECTORY}
umask 022

if ldd /bin/busybox >/dev/null 2>&1; then
    echo "/bin/busybox is dynamically linked: install the package busybox-static" >&2
    exit 1
fi
install -D /bin/busybox "$base/bin/busybox"
install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$base/etc/ssl/certs/ca-certificates.crt"
install -D -m 644 /usr/share/doc/busybox-static/copyright "$base/usr/share/doc/busybox/copyright"
install -D -m 644 /usr/share/common-licenses/GPL-2 "$base/usr/share/doc/busybox/GPL-2"
for applet in $(/bin/busybox --list); do
    [ "$applet" = busybox ] || ln -sf busybox "$base/bin/$applet"
done
mkdir -p "$base/usr/bin"
ln -sf ../../bin/busybox "$base/usr/bin/env"
