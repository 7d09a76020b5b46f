# Administration without flags on the hosts of a cluster.
. ./bed.sh
. ./local_bed.sh

on infra0 conclave cluster-secret new --out /etc/conclave/cluster.secret
for n in 0 1 2; do
	((n == 0)) || install -D -m 600 "$HOSTS"/infra{0,$n}/etc/conclave/cluster.secret
	start infra$n conclave --name infra$n --data-dir /var/lib/conclave --bcrypt-cost 4 --listen-client-urls https://0.0.0.0:2379 \
		--initial-advertise-peer-urls https://10.0.1.1$n:2380 --advertise-client-urls https://10.0.1.1$n:2379 \
		--initial-cluster infra0=https://10.0.1.10:2380,infra1=https://10.0.1.11:2380,infra2=https://10.0.1.12:2380
done
for host in infra0 infra1 infra2; do
	serving $host
	again all_started $host conclave
done

# Authentication is off. The notice goes to standard error, and nothing is left behind.
logged=$(wc -l <"$HOSTS/infra0.log")
admin infra0 auth disable
admin infra0 role add app
[ "$(on infra0 conclave user list)" = root ]
[[ $(on infra0 conclave member list -w json) == '{'*'}' ]]
admin infra0 defrag
admin infra0 alarm list
admin infra0 limits list
admin infra0 endpoint health --cluster
admin infra0 cert list | lacks 'client, '
ls "$HOSTS/infra0/lib/conclave/pki" | lacks local-
tail -n +$((logged + 1)) "$HOSTS/infra0.log" | lacks 'rejected connection on client'

# Another member of the cluster is at the default endpoint.
refused infra0 CONCLAVE_DATA_DIR="$HOSTS/infra1/lib/conclave" conclave member list | expect "does not respond"

# Authentication is on. A command's own --user is not a credential.
admin infra0 auth enable
admin infra0 user add alice --no-password
admin infra0 auth explain --user root get key

# A saved context has the advertised URL, and takes precedence from then on.
admin infra0 cert issue root --save-context prod
on infra0 conclave context show | expect https://10.0.1.1{0,1,2}:2379
on infra0 conclave user list 2>&1 | lacks "$notice"
[ "$(on infra0 conclave cert list | grep -c 'client, root')" = 1 ]
rm -r "$HOSTS/infra0/.config"

# Root's certificates are revoked, but whoever has the keys of a member could issue another one.
admin infra0 cert revoke --user root
admin infra0 user list | expect alice
admin infra1 user list | expect alice
admin infra0 auth disable
admin infra0 user delete root
admin infra0 user add root --no-password
admin infra0 auth enable
admin infra0 user list | expect alice

# The CAs are rotated and retired.
again admin infra0 cert ca rotate
admin infra1 user list | expect alice
again admin infra0 cert ca retire --yes
again admin infra1 user list | expect alice

# An eviction revokes what was obtained on the evicted host, and nothing else. The caller has no certificate to lose.
for n in 1 2; do
	again admin infra$n cert issue issued$n --out "$HOSTS/hub/issued$n" | expect "https://10.0.1.1$n:2379/metrics"
	admin infra$n join-token create --user joined$n --out "$HOSTS/hub/$n.token"
	again on hub conclave cert request --join-token-file $n.token --out joined$n --endpoints https://10.0.1.10:2379
done
admin infra0 member evict infra2 --yes | lacks 'own certificate'
listed() { admin infra0 cert list | grep "client, $1"; }
listed issued1 | lacks revoked
listed issued2 | expect revoked
listed joined2 | expect revoked
case $(listed joined1) in
*'issued on infra2') listed joined1 | expect revoked ;; # the leader signs for a join token, and any member may lead
*) listed joined1 | lacks revoked ;;
esac
[ "$(on infra0 conclave cert list | grep -c 'client, root')" = 1 ]
fails on infra2 conclave --command-timeout 1s user add late --no-password

# The secret no longer decrypts the CA keys. The host key does, with or without the secret's file.
again admin infra0 user list | lacks late
rm "$HOSTS/infra1/etc/conclave/cluster.secret"
again admin infra1 user list | expect alice
rm "$HOSTS/infra0/etc/conclave/host.key"
refused infra0 conclave user list
