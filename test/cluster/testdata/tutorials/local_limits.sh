# Where a command must not act as root. Each host has a cluster of its own.
. ./bed.sh
. ./local_bed.sh

# member HOST ADVERTISED LISTENED: starts a member with the usual files, and waits until it serves.
member() {
	on "$1" conclave cluster-secret new --out /etc/conclave/cluster.secret
	start "$1" conclave --data-dir /var/lib/conclave --advertise-client-urls "$2" --listen-client-urls "$3"
	again on "$1" env CONCLAVE_COMMAND_TIMEOUT=2s conclave status
}
default=https://127.0.0.1:2379
other=https://127.0.0.1:3379

member infra0 $default $default
again admin infra0 cert issue root

# Other commands and programs.
refused infra0 conclave get key
refused infra0 conclave put key value | expect 'needs a client certificate' 'cert issue root --out DIR'
refused infra0 conclave del --prefix key
refused infra0 conclave snapshot save all.db
ln -s /usr/local/bin/conclave "$HOSTS/infra0/etcdctl"
refused infra0 ./etcdctl member list
on infra0 conclave cert renew --force root.pem 2>&1 | lacks "$notice"

# An endpoint, a credential or a context is set.
for flags in --endpoints=127.0.0.1:2379 --cacert=ca.pem '--cert=root.pem --key=root-key.pem' --user=alice:secret \
	--password=secret --auth-jwt-token=token --insecure-transport=false --insecure-skip-tls-verify; do
	refused infra0 conclave $flags member list
done
for variable in {CONCLAVE,ETCDCTL}_{ENDPOINTS=127.0.0.1:2379,USER=alice:secret}; do
	refused infra0 $variable conclave member list
done
for variable in CONCLAVE_{ENDPOINTS,CONTEXT} ETCDCTL_USER; do
	refused infra0 $variable= conclave member list | expect "$variable is set but empty"
done
on infra0 conclave context add plain --endpoints 127.0.0.1:2379
refused infra0 conclave member list
rm -r "$HOSTS/infra0/.config"

# Another user of the host. It may not be able to enter the directory of the binary.
on infra0 install -m 755 /usr/local/bin/conclave /var/lib/copy
chmod 755 "$HOSTS/infra0/lib"
for mode in 755 700; do
	on infra0 chmod $mode /var/lib/conclave
	refused infra0 XDG_CONFIG_HOME=/var/lib/none setpriv --reuid 65534 --regid 65534 --clear-groups /var/lib/copy member list |
		expect "run the command as the member's user"
done

# The secret alone is enough, also where a variable or the packaged file names it. The data directory alone is not.
rm "$HOSTS/infra0/etc/conclave/host.key"
admin infra0 member list
mv "$HOSTS"/infra0/etc/{conclave/cluster,moved}.secret
refused infra0 conclave member list | expect 'cannot act as root' host.key
CONCLAVE_CLUSTER_SECRET_FILE=/etc/moved.secret admin infra0 member list
write infra0 /etc/conclave/conclave.yaml <<-'EOF'
	data-dir: /var/lib/conclave
	cluster-secret-file: /etc/moved.secret
EOF
admin infra0 member list

# With a read-only directory, and root's certificates revoked, the member confirms a renewal to the holder.
renew_read_only() {
	on infra0 unshare --mount sh -c 'mount --bind -o ro /var/lib/conclave /var/lib/conclave &&
		conclave cert renew --force alice.pem --data-dir /var/lib/conclave --cluster-secret-file /etc/moved.secret'
}
admin infra0 role add renewers
admin infra0 role grant-right renewers renew
admin infra0 user add alice --no-password --role renewers
admin infra0 cert issue alice
admin infra0 cert revoke --user root
renew_read_only | expect 'renewed alice.pem'
admin infra0 cert revoke --user alice
fails renew_read_only | expect 'cannot renew'

# The member listens elsewhere. At the default endpoint there is nothing, and then a server without TLS.
member infra1 $other $other
refused infra1 conclave member list | expect 'does not respond at https://127.0.0.1:2379'
start infra1 conclave --name scratch --cluster-secret-file= --{listen,initial-advertise}-peer-urls=http://127.0.0.1:3380
again on infra1 conclave member list | expect scratch
on infra1 conclave member list 2>&1 | lacks "$notice"

# Another cluster with TLS is at the default endpoint.
member infra2 $other $other
on infra2 conclave cluster-secret new --out scratch/secret
start infra2 conclave --name scratch --cluster-secret-file scratch/secret --{listen,initial-advertise}-peer-urls=https://127.0.0.1:3380
CONCLAVE_DATA_DIR=scratch.conclave CONCLAVE_CLUSTER_SECRET_FILE=scratch/secret serving infra2 | expect scratch
refused infra2 conclave member list

# The member accepts plaintext at the same port, so the caller stays anonymous.
member infra3 $default $default,http://127.0.0.1:2379
denied=$(fails on infra3 conclave member list)
lacks "$notice" <<<"$denied"
expect 'user name is empty' <<<"$denied"
