# The first three lines on a terminal name the cause of a common mistake.
. ./bed.sh

# screen HOST COMMAND: prints the first three lines on a terminal of 80 columns, as one line.
screen() {
	{ on "$1" env NO_COLOR=1 script -qec "stty cols 80; $2" /dev/null </dev/null || true; } | sed -n 1,3p | tr -s '\r\n ' ' '
}
secret=/etc/conclave/cluster.secret
member='--data-dir /var/lib/conclave'

screen infra0 "conclave $member --autopilot --cluster-size 3 --discovery-exec true" | expect "$secret does not exist"

on infra0 conclave cluster-secret new --out $secret
start infra0 conclave $member
again on infra0 env CONCLAVE_COMMAND_TIMEOUT=2s conclave status
screen infra0 'conclave cert list' | expect auto-renews
on infra0 script -qec 'conclave status' /dev/null </dev/null | expect 'renews automatically'
on infra0 conclave status | expect 'next expiry in'

# A forgotten sudo. The user may not be able to enter the directory of the binary.
on infra0 install -m 755 /usr/local/bin/conclave /var/lib/copy
chmod 755 "$HOSTS/infra0/lib"
nobody='XDG_CONFIG_HOME=/var/lib/none setpriv --reuid 65534 --regid 65534 --clear-groups /var/lib/copy'
for command in status doctor "doctor $member" 'member list' "reset $member"; do
	screen infra0 "$nobody $command" | expect 'cannot read /var/lib/conclave' 'use sudo'
done

screen infra0 "conclave cluster-secret new --out $secret" | expect 'to end a trial'
screen infra0 'conclave member add b --peer-urls https://192.0.2.2:2380' | expect localhost --listen-peer-urls
screen infra1 'conclave get key --endpoints 10.0.1.10:2379 --command-timeout 1s' | expect --listen-client-urls

# A restore was requested, and no process is running.
on infra1 conclave cluster-secret new --out $secret
restored="--data-dir /var/lib/conclave --backup-to /var/lib/backups"
start infra1 sh -c 'echo $$ >pid; exec "$@"' sh conclave $restored
server=$!
backed_up() { on infra1 conclave status | expect restorable; }
again backed_up
kill "$(cat "$HOSTS/infra1/pid")"
wait $server || true
screen infra1 "conclave doctor $restored" | expect 'The member on this host is not running'
on infra1 conclave restore --yes --restore-cas keep $restored
for command in status "doctor $restored"; do
	screen infra1 "conclave $command" | expect 'or its start has failed: see its log'
done
{ on infra1 script -qec "conclave doctor $restored" /dev/null </dev/null || true; } | expect 'the restore has not finished'
