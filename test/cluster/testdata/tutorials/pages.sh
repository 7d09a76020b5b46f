# What the pages say to type, beside what operator.sh does: a cluster from DNS as the README has it, certificates,
# locks, the audit log, a lost disk, and a lost quorum. DOCS has the pages.
. ./bed.sh

readme=../README.md
srv='conclave --discovery-srv example.com --data-dir /var/lib/conclave'

# boot HOST: starts the member without autopilot, and writes its process ID to the file pid.
boot() {
	typed "$1" $readme "${srv/--data-dir/--cluster-size 3 --autopilot --data-dir}" '--cluster-size 3 --autopilot =' 'conclave --disc=echo $$ >pid; exec conclave --disc' >>"$HOSTS/$1.log" 2>&1 &
}

# lose HOST: the member ends at once, and its disk is gone.
lose() {
	kill -KILL "$(<"$HOSTS/$1/pid")"
	rm -rf "$HOSTS/$1"/lib/*
}

# discovery.md and README.md
printf 'm%d 10.0.1.1%d\n' 1 0 2 1 3 2 | write hub hosts.txt
typed hub discovery.md 'conclave dns zone --hosts hosts.txt --dns-domain etcd.example.com' | expect _etcd-server-ssl._tcp m3.etcd.example.com
typed hub discovery.md 'conclave dns serve --hosts hosts.txt --dns-domain etcd.example.com --listen-dns 10.0.0.9:53' \
	etcd.example=example 10.0.0.9=10.0.1.1 >>"$HOSTS/hub.log" 2>&1 &
mkdir "$HOSTS"/infra{0,1,2}/etc/conclave
typed infra0 $readme 'conclave cluster-secret new --out /etc/conclave/cluster.secret'
install -m 600 "$HOSTS"/infra{0,1}/etc/conclave/cluster.secret
install -m 600 "$HOSTS"/infra{0,2}/etc/conclave/cluster.secret
again typed infra0 operations.md 'conclave doctor --discovery-srv example.com --data-dir /var/lib/conclave' | expect 'ok       peers'
typed infra0 audit.md 'conclave --audit-log /var/log/conclave/audit.log ...' /var/log/conclave/= \
	'conclave --audit=echo $$ >pid; exec conclave --audit' "...=--audit-anchor-interval 1s ${srv#conclave }" >>"$HOSTS/infra0.log" 2>&1 &
boot infra1
boot infra2
serving infra0
again typed infra0 certificates.md 'conclave cert issue alice --out alice' 'alice --out alice=root'
client='conclave --discovery-srv example.com --cacert ca.pem --cert root.pem --key root-key.pem'
again typed infra0 contexts.md "$client put greeting hello" 'put greeting hello=endpoint health'
typed infra0 contexts.md "$client put greeting hello" | expect OK
typed infra0 contexts.md "curl --cacert ca.pem --cert root.pem --key root-key.pem -d '{\"key\":\"Z3JlZXRpbmc=\"}' https://m1.example.com:2379/v3/kv/range" |
	expect '"value":"aGVsbG8="'
write infra0 variables <<-'EOF'
	export CONCLAVE_ENDPOINTS=https://m1.example.com:2379 CONCLAVE_CACERT=ca.pem CONCLAVE_CERT=root.pem CONCLAVE_KEY=root-key.pem
EOF

# certificates.md and ca.md
on infra0 conclave user add alice --no-password
typed infra0 certificates.md "conclave cert issue alice --out alice"
typed infra0 certificates.md 'conclave cert show alice.pem' alice.pem=alice/alice.pem | expect CN=alice
typed infra0 issue-certificates.md 'conclave user add web --readwrite /app/ --read /shared/ --cert-out web' web=bob
typed infra0 certificates.md 'conclave cert renew alice.pem' alice.pem=alice/alice.pem | expect 'due for renewal'
typed infra0 certificates.md 'conclave cert list' | expect 'client, bob'
typed infra0 certificates.md 'conclave cert verify alice.pem' alice.pem=alice/alice.pem | expect 'is valid until'
typed infra0 certificates.md 'conclave cert revoke --only alice.pem' alice.pem=alice/alice.pem | expect 'certificate of "alice"'
typed infra0 certificates.md 'conclave cert revoke --user alice' | expect 'so far are revoked'
typed infra0 certificates.md 'conclave cert revoke --member 8e9e05c52164694d' \
	"8e9e05c52164694d=\$(conclave member list | sed -n '2s/,.*//p')" | expect 'peer certificate'
typed infra0 certificates.md 'conclave cert crl >conclave.crl'
typed infra0 certificates.md 'conclave --cacert ca.pem cert verify alice.pem --crl-file conclave.crl' \
	'conclave --ca=unset CONCLAVE_{ENDPOINTS,CACERT,CERT,KEY}; ! conclave --ca' alice.pem=alice/alice.pem | expect 'revoked by conclave.crl'
own=10.0.0.1=10.0.1.13
typed infra3 ca.md 'conclave cert ca init --dir ca'
typed infra3 ca.md 'conclave cert issue --ca-dir ca --profile peer --cn m1 --hosts m1.example.com,10.0.0.1 --out m1' $own
typed infra3 ca.md 'conclave cert issue --ca-dir ca --profile server --cn m1 --hosts m1.example.com,10.0.0.1 --out m1/clients' $own
typed infra3 ca.md 'conclave cert issue alice --ca-dir ca --out alice'
typed infra3 ca.md 'conclave --peer-cert-file m1/m1.pem --peer-key-file m1/m1-key.pem --peer-trusted-ca-file ca/ca.pem --peer-client-cert-auth \
  --cert-file m1/clients/m1.pem --key-file m1/clients/m1-key.pem --trusted-ca-file ca/ca.pem --client-cert-auth ...' \
	'...=--initial-cluster default=https://10.0.1.13:2380 --initial-advertise-peer-urls https://10.0.1.13:2380 \
	--listen-client-urls https://10.0.1.13:2379 --advertise-client-urls https://10.0.1.13:2379' >>"$HOSTS/infra3.log" 2>&1 &
again on infra3 conclave --endpoints https://10.0.1.13:2379 --cacert ca/ca.pem --cert alice/alice.pem --key alice/alice-key.pem endpoint health

# locks.md
typed infra0 locks.md 'conclave lock backup -- pg_dump -f /srv/backup/db.sql mydb' 'pg_dump -f=echo' | expect mydb
typed infra0 locks.md "$(sed -n "/^conclave lock report/,/conclave txn'/p" "$DOCS/locks.md")" | expect SUCCESS OK
typed infra0 locks.md "$(grep -A 1 '^curl -s' "$DOCS/locks.md")" alice=root | expect '"key"'
typed infra0 locks.md "conclave watch --prefix /services/web/ -- sh -c 'echo \"\$ETCD_WATCH_EVENT_TYPE \$ETCD_WATCH_KEY \$ETCD_WATCH_VALUE\"'" >"$HOSTS/watched" &
registered() {
	typed infra0 locks.md 'conclave register /services/web/host1 10.0.0.1:8080 --ttl 10s -- /usr/bin/web-server' \
		"/usr/bin/web-server=$(grep -m 1 -o 'conclave get --prefix /services/web/' "$DOCS/locks.md")" | expect 10.0.0.1:8080
	grep -q 'PUT.*/services/web/host1.*10.0.0.1:8080' "$HOSTS/watched" || { cat "$HOSTS/watched"; return 1; }
}
again registered

# audit.md: a record's hash is that of its line
again typed infra0 audit.md 'conclave audit verify /var/log/conclave/audit-*.log /var/log/conclave/audit.log' \
	'/var/log/conclave/audit-*.log =' '/var/log/conclave/audit.log=audit.log --endpoints 127.0.0.1:2379'
sum=$(typed infra0 reference/audit.md "sed -n 17p audit.log | sed 's/,\"hash\":.*//' | tr -d '\\n' | sha256sum" 17p=3p)
sed -n 3p "$HOSTS/infra0/audit.log" | expect "\"hash\":\"${sum%% *}\""

typed infra0 audit.md "$(grep '^jq -r' "$DOCS/audit.md")"

# operations.md, for a cluster that is well
fails typed infra0 operations.md 'conclave doctor --elsewhere --discovery-srv example.com' | expect 'ok       peers' 'unknown  members' 'with --endpoints'
write infra0 conclave.yaml <<-'EOF'
	discovery-srv: example.com
	data-dir: /var/lib/conclave
EOF
typed infra0 operations.md 'conclave doctor --config-file conclave.yaml' | expect 'ok       peers'
typed infra0 operations.md 'conclave doctor --endpoints a:2379 --cacert ca.pem --cert me.pem --key me-key.pem' \
	a:2379=https://m1.example.com:2379 me=root | expect 'ok       '

# install.md
typed infra0 install.md 'source <(conclave completion bash)'

# membership.md: the disk of m3 is lost, and the host comes back by its first command
lose infra2
again typed infra0 membership.md 'conclave member readmit m3'
boot infra2
list=https://m1.example.com:2379,https://m2.example.com:2379,https://m3.example.com:2379
again typed infra0 membership.md 'conclave member list' | expect m1 m2
voter() { typed infra0 membership.md 'conclave member list' | sed -n "s/, started, $1, .*//p"; }
again sh -c '[ -n "$0" ]' "$(again voter m2)"
moved() { typed infra0 membership.md 'conclave --endpoints M1,M2,M3 move-leader NAME' M1,M2,M3=$list "NAME=$(voter "$1")"; }
again moved m2
again moved m1

# recovery.md: two disks of three are lost
lose infra1
lose infra2
kill -KILL "$(<"$HOSTS/infra0/pid")"
again typed infra0 recovery.md 'conclave recover' 'conclave recover=conclave recover --data-dir /var/lib/conclave --yes --discovery-srv example.com'
boot infra0
[ "$(again typed infra0 $readme 'conclave get greeting' 'greeting=greeting --print-value-only')" = hello ]
