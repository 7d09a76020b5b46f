# What an operator types, page by page. Each host has its own /usr/local/bin, in which SYSTEMCTL stands in for
# systemd. RELEASED and TODAYS are programs, UNITS has the units of a release, and DOCS the pages.
. ./bed.sh

# program HOST FILE NAME: puts a program into the host's /usr/local/bin, where every user can run it.
program() {
	mkdir -p "$HOSTS/$1/bin"
	ln -f "$2" "$HOSTS/$1/bin/$3" 2>/dev/null || install "$2" "$HOSTS/$1/bin/$3"
}

# boot HOST: starts the member by its unit.
boot() {
	typed "$1" production.md 'systemctl enable --now --no-block conclave' >>"$HOSTS/$1.log" 2>&1 &
}

# healthy TEXT...: waits until all members are healthy, and the texts among what is said of them.
healthy() {
	again all_healthy "$@"
}

all_healthy() {
	local patience=5s # it waits for members that are off
	typed infra0 upgrade.md 'conclave endpoint health --cluster' | expect "$@"
}

# install.md, for hosts without the package, and discovery.md
program hub "$TODAYS" conclave
printf 'infra%d 10.0.1.1%d\n' 0 0 1 1 2 2 | write hub hosts.txt
typed hub discovery.md 'conclave dns serve --hosts hosts.txt --dns-domain etcd.example.com --listen-dns 10.0.0.9:53' \
	10.0.0.9=10.0.1.1 >>"$HOSTS/hub.log" 2>&1 &
for n in 0 1 2 3; do
	program infra$n "$RELEASED" conclave
	program infra$n "$SYSTEMCTL" systemctl
	mkdir -p "$HOSTS/infra$n"/etc/{conclave,systemd/system}
	cp "$UNITS"/conclave.{yaml,env} "$HOSTS/infra$n/etc/conclave"
	cp "$UNITS"/*.service "$HOSTS/infra$n/etc/systemd/system"
	echo conclave:x:990:990::/:/bin/sh >"$HOSTS/infra$n/etc/passwd"
	echo conclave:x:990: >"$HOSTS/infra$n/etc/group"
	chmod a+r "$HOSTS/infra$n"/etc/*
	echo 'discovery-srv: etcd.example.com' >>"$HOSTS/infra$n/etc/conclave/conclave.yaml"
done
typed infra0 production.md 'conclave cluster-secret new --if-missing --out cluster.secret' cluster.secret=/etc/conclave/cluster.secret
for n in 1 2 3; do
	install -m 600 "$HOSTS"/infra{0,$n}/etc/conclave/cluster.secret
done
boot infra0
boot infra1
boot infra2
secret='--cluster-secret-file /etc/conclave/cluster.secret --data-dir /var/lib/conclave'
again typed infra0 certificates.md 'conclave cert issue alice --out alice' "alice --out alice=--profile client --cn root $secret --out conclave" # for the released version
echo 'export CONCLAVE_CACERT=$HOME/conclave/ca.pem CONCLAVE_CERT=$HOME/conclave/root.pem CONCLAVE_KEY=$HOME/conclave/root-key.pem' >"$HOSTS/infra0/variables"
again typed infra0 production.md 'conclave status' 'status=endpoint health' # the released version has no status

# upgrade.md
mkdir "$HOSTS/infra0/new"
ln -s "$TODAYS" "$HOSTS/infra0/new/conclave"
typed infra0 upgrade.md './conclave snapshot save before-upgrade.db' ./=new/
again typed infra0 upgrade.md './conclave doctor' ./=new/ 'doctor=doctor --endpoints 127.0.0.1:2379' |
	expect 'is the leader of 3 voters'
typed infra0 upgrade.md './conclave endpoint status --cluster' ./=new/ | expect infra0 infra1 infra2
for n in 0 1 2; do
	typed infra$n upgrade.md 'systemctl stop conclave'
	program infra$n "$TODAYS" conclave
	boot infra$n
	healthy infra0 infra1 infra2
done
program infra3 "$TODAYS" conclave
again typed infra0 upgrade.md 'conclave upgrade finish' | expect 'is active'
typed infra0 upgrade.md 'conclave upgrade status' | expect 'nothing to finish'

# auth.md
printf 'rootpw\nrootpw\n' | typed infra0 auth.md 'conclave user add root --role root'
printf 'alicepw\nalicepw\n' | typed infra0 auth.md 'conclave user add web --readwrite /web/' /web/=/app/ web=alice
typed infra0 backup.md 'conclave user add backup --no-password' backup=bob
typed infra0 auth.md 'conclave auth enable --dry-run' | expect 'user alice: loses all access except' 'user bob: loses all access (no permissions)'
typed infra0 auth.md 'conclave auth enable'
echo alicepw | typed infra0 auth.md 'conclave --user alice put /app/x 1' | expect OK
echo alicepw | fails typed infra0 auth.md 'conclave --user alice put /app/x 1' /app/=/other/ | expect 'permission denied'
typed infra0 team-access.md 'conclave auth explain --user alice put /shop/prod/banner' /shop/prod/banner=/app/x | expect 'allowed: user alice may write /app/x'
typed infra0 certificates.md 'conclave cert issue alice --out alice' "alice --out alice=--profile client --cn bob $secret"
fails typed infra0 auth.md 'conclave --user alice put /app/x 1' '--user alice=--cert bob.pem --key bob-key.pem' | expect 'permission denied'

# membership.md: infra2 is dead, and infra3 takes its place, by the variables that are printed
on infra2 systemctl stop conclave
id=$(typed infra0 membership.md 'conclave member list' | sed -n 's/, started, infra2, .*//p')
again typed infra0 membership.md 'conclave member remove NAME' "NAME=$id"
again typed infra0 discovery.md 'conclave member add m4 --peer-urls https://10.0.0.4:2380' m4=infra3 10.0.0.4=10.0.1.13 |
	grep ^ETCD_ >"$HOSTS/infra3/etc/conclave/conclave.env"
cat >>"$HOSTS/infra3/etc/conclave/conclave.env" <<-'EOF'
	ETCD_DATA_DIR=/var/lib/conclave
	ETCD_LISTEN_CLIENT_URLS=https://10.0.1.13:2379
	ETCD_ADVERTISE_CLIENT_URLS=https://10.0.1.13:2379
EOF
boot infra3
healthy 'https://10.0.1.13:2379 is healthy'

# backup.md and restore.md: a new cluster on the hosts that DNS names, which goes on as the member's user
typed infra0 backup.md 'conclave snapshot save backup.db'
typed infra0 backup.md 'conclave snapshot status backup.db -w table' | expect REVISION
typed infra0 auth.md 'conclave --user alice put /app/x 1' '--user alice=' '/x 1=/x later'
for n in 0 1 3; do
	on infra$n systemctl stop conclave
done
for n in 0 1 2; do
	[ $n = 0 ] || cp "$HOSTS"/infra{0,$n}/backup.db
	on infra$n bash -c 'mkdir /var/lib/old && mv /var/lib/conclave/* /var/lib/old'
	typed infra$n reference/restore.md 'conclave snapshot restore backup.db --data-dir /var/lib/conclave --name m1 \
  --initial-cluster m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380 \
  --initial-advertise-peer-urls https://10.0.0.1:2380' \
		"--name m1=--name infra$n" "-urls https://10.0.0.1=-urls https://10.0.1.1$n" \
		m1=infra0 m2=infra1 m3=infra2 10.0.0.1=10.0.1.10 10.0.0.2=10.0.1.11 10.0.0.3=10.0.1.12
	boot infra$n
done
# The new cluster has CAs of its own, as the restore has said.
serving infra0
again typed infra0 certificates.md 'conclave cert issue alice --out alice' 'alice --out alice=root --force --out conclave' \
	'conclave cert=unset CONCLAVE_CACERT CONCLAVE_CERT CONCLAVE_KEY; conclave cert'
healthy infra0 infra1 infra2
[ "$(typed infra0 auth.md 'conclave --user alice put /app/x 1' '--user alice put=get --print-value-only' '/x 1=/x')" = 1 ]

# operations.md and monitoring.md
again typed infra0 operations.md 'conclave doctor   ' | expect 'data-directory' 'is the leader of 3 voters'
typed infra0 operations.md 'conclave debug raft --cluster' | expect ', leader' ', follower'
typed infra0 production.md "conclave cert issue prometheus --if-missing --lifetime 1y --out prometheus"
on infra0 curl --silent --cacert prometheus/ca.pem --cert prometheus/prometheus.pem --key prometheus/prometheus-key.pem \
	https://127.0.0.1:2379/metrics | expect 'etcd_server_has_leader 1'
