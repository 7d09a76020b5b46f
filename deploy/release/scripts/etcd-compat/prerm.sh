#!/bin/sh
# Runs before the package is removed or upgraded. The unit stays enabled, so that a reinstalled
# etcd-server starts. The operator's own unit for another binary keeps running.
set -e

[ "$1" = remove ] && [ -d /run/systemd/system ] || exit 0
if systemctl cat etcd.service 2>/dev/null | grep -q /usr/bin/etcd; then
	deb-systemd-invoke stop etcd.service
	echo "etcd cannot start from a data directory that conclave has converted (it contains member.etcd)."
	echo "To move the data back, see docs/replace-etcd.md at https://github.com/conclave-kv/conclave"
fi
