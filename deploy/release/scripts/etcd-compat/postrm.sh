#!/bin/sh
# Runs after the package is removed or purged. The data, its owner and /etc/default/etcd are kept.
set -e

# Until the purge, the diversion lets etcd-server be reinstalled without a question about the file.
if [ "$1" = purge ] && [ "$(dpkg-divert --listpackage /etc/default/etcd)" = conclave-etcd-compat ]; then
	dpkg-divert --quiet --package conclave-etcd-compat --no-rename --remove /etc/default/etcd
fi
[ ! -d /run/systemd/system ] || systemctl daemon-reload
