#!/bin/bash
# prepare.sh POD_NETWORK: prepares a test host for the kubelet.
set -euo pipefail

# The kubelet requires these kernel settings. Plain files show them without changing the machine.
for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
ln -sf /dev/null /dev/kmsg

sysctl -qw net.ipv4.ip_forward=1
echo "nameserver $(hostname -i)" >/etc/resolv.conf
mkdir -p /etc/cni/net.d
jq -n --arg subnet "$1" '{cniVersion: "1.0.0", name: "pods", plugins: [{
	type: "bridge", isDefaultGateway: true, hairpinMode: true, ipam: {type: "host-local", $subnet}
}]}' >/etc/cni/net.d/pods.conflist

tar -xzf /dist/conclave_*_linux_"$(dpkg --print-architecture)".tar.gz -C /usr/local/bin \
	--strip-components=1 --wildcards '*/conclave'
