# The README's cluster on three hosts, with every command as it is printed and no variables: then a laptop (hub),
# the fourth host, and an application. DOCS has the pages.
. ./bed.sh

readme=../README.md

# publish NUMBER: serves the records of that many hosts.
publish() {
	for ((i = 1; i <= $1; i++)); do echo "m$i 10.0.1.1$((i - 1))"; done | write hub hosts.txt
	start hub sh -c 'echo $$ >pid; exec conclave dns serve --hosts hosts.txt --dns-domain example.com --listen-dns 10.0.1.1:53'
}

publish 3
dns=$!
typed infra0 $readme 'conclave cluster-secret new --out /etc/conclave/cluster.secret'
for host in infra1 infra2 infra3; do
	install -D -m 600 "$HOSTS"/{infra0,$host}/etc/conclave/cluster.secret
done
for host in infra0 infra1 infra2; do
	typed $host $readme 'conclave --discovery-srv example.com --cluster-size 3 --autopilot --data-dir /var/lib/conclave' >>"$HOSTS/$host.log" 2>&1 &
done
healthy() { typed "$1" $readme 'conclave status' | expect 'Healthy: 3 of 3 members'; }
again healthy infra0
again typed infra1 operations.md 'conclave doctor' | expect 'ok       endpoints'
typed infra0 $readme 'conclave join-token create --user root --out -' | # as over ssh
	typed hub $readme 'conclave cert request --join-token-file - --save-context prod'
again healthy hub
typed hub $readme 'conclave put greeting hello' | expect OK
typed infra0 certificates.md 'conclave cert issue alice --out alice' 'alice --out alice=root --save-context prod'
files=.config/conclave/contexts/prod
again typed infra0 operations.md 'conclave doctor --discovery-srv example.com --cacert ca.pem --cert me.pem --key me-key.pem' \
	ca.pem=$files/ca.pem me.pem=$files/root.pem me-key=$files/root-key | expect 'ok       endpoints'

kill "$(<"$HOSTS/hub/pid")"
wait $dns || true
publish 4
typed infra3 $readme 'conclave --discovery-srv example.com --cluster-size 3 --autopilot --data-dir /var/lib/conclave' \
	'--autopilot=--autopilot --initial-cluster-state existing' >>"$HOSTS/infra3.log" 2>&1 &
client() { on infra0 conclave --command-timeout $patience "$@"; }
joined() { client member list | expect ', started, m4, '; }
again joined

typed hub $readme 'conclave --context prod user add web --readwrite /web/ --cert-out web' | expect 'certificate of "web"'
client put greeting again | expect OK
again typed infra1 $readme 'conclave status' | expect '4 of 4 members'
