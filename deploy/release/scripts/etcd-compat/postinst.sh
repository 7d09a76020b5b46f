#!/bin/sh
# Runs after each installation and upgrade. An installation starts etcd.service if it is enabled.
set -e

[ "$1" = configure ] || exit 0
getent group etcd >/dev/null || groupadd --system etcd
getent passwd etcd >/dev/null ||
	useradd --system --gid etcd --no-create-home --home-dir /var/lib/etcd --shell /usr/sbin/nologin etcd
[ -e /var/lib/etcd ] || [ -L /var/lib/etcd ] || install -d -o etcd -g etcd -m 0700 /var/lib/etcd

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
start=/run/conclave-etcd-compat.start
status=0
if ! systemctl cat etcd.service 2>/dev/null | grep -q /usr/bin/etcd; then
	echo "etcd.service was not started: it is masked, or it does not run /usr/bin/etcd."
elif [ "$(systemctl is-active etcd.service)" = active ]; then
	# A cluster whose members all restarted at once would be unavailable.
	echo "etcd.service is still running the previous version. To restart it: systemctl restart etcd"
elif [ -e $start ]; then
	timeout 30 deb-systemd-invoke start etcd.service </dev/null || status=$?
fi

if [ $status = 124 ]; then
	echo "etcd.service is still starting. In a cluster, it waits until every etcd member has stopped"
	echo "and a majority runs conclave. To see its progress: journalctl -fu etcd"
elif [ $status != 0 ]; then
	journalctl --no-pager --output cat --lines 8 --unit etcd.service >&2 || true
	# A later automatic restart could convert the directory while nobody is watching.
	systemctl stop etcd.service
	cat >&2 <<-'END'
		Error: etcd.service did not start; no data was deleted
		Hint:  fix the cause (journalctl -u etcd), then run: dpkg --configure conclave-etcd-compat
		       To go back to etcd, run: apt install etcd-server etcd-client
		       If the log says to start etcd once more: go back, stop all clients, write any key with
		       etcdctl put, and install this package again.
	END
	exit 1
fi
rm -f $start
