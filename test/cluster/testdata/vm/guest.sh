# What an operator does with the package on one host, under a real systemd. The last line is the result.
exec </dev/null 2>&1
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
set -eux
trap '[ $? = 0 ] && echo GUEST PASSED || { journalctl --no-pager -n 40; echo GUEST FAILED; }' EXIT

# said TEXT: the service has logged it.
said() { journalctl --no-pager -u conclave | grep -q "$1"; }

ip link set lo up 2>/dev/null || true
dpkg -i /conclave_*.deb
if systemctl start conclave; then exit 1; fi
said 'Error: --cluster-secret-file /etc/conclave/cluster.secret: no such file; if the cluster exists, copy its secret'

conclave cluster-secret new --out /etc/conclave/cluster.secret
systemctl start conclave
said 'serving client traffic securely'
conclave cert issue --profile client --cn root --out /root --cluster-secret-file /etc/conclave/cluster.secret --data-dir /var/lib/conclave
ctl='conclave --command-timeout 60s --cacert /root/ca.pem --cert /root/root.pem --key /root/root-key.pem'
$ctl put greeting hello

# The backup by its timer's service.
systemctl enable --now conclave-backup.timer
systemctl start conclave-backup
conclave snapshot status /var/lib/conclave-backup/conclave-*.db

# What the unit forbids is forbidden, and the watchdog is answered: the service is the same after two of its periods.
pid=$(systemctl show -P MainPID conclave)
grep -q '^Seccomp:.*2' "/proc/$pid/status"
grep -q '^CapBnd:.*0000000000000000' "/proc/$pid/status"
first=$(systemctl show -P WatchdogTimestampMonotonic conclave)
for _ in $(seq 90); do
	if [ "$(systemctl show -P WatchdogTimestampMonotonic conclave)" -gt $((first + 60000000)) ]; then break; fi
	sleep 1
done
[ "$(systemctl show -P WatchdogTimestampMonotonic conclave)" -gt $((first + 60000000)) ]
[ "$(systemctl show -P MainPID conclave)" = "$pid" ]

# An upgrade leaves the member running, and the configuration as it is.
echo '# mine' >>/etc/conclave/conclave.yaml
dpkg -i /conclave_*.deb | grep 'systemctl restart conclave'
[ "$(systemctl show -P MainPID conclave)" = "$pid" ]
grep -q '^# mine' /etc/conclave/conclave.yaml
systemctl restart conclave
$ctl get greeting | grep hello

# A key of one's own, which systemd keeps encrypted and shows to the service alone.
systemctl stop conclave
conclave cert ca init --dir /root/own
conclave cert issue --ca-dir /root/own --profile server --cn m1 --hosts 127.0.0.1 --out /root/m1
systemd-creds encrypt --name=server-key /root/m1/m1-key.pem /etc/conclave/server-key.cred
install -m 644 /root/m1/m1.pem /etc/conclave/m1.pem
mkdir /etc/systemd/system/conclave.service.d
printf '[Service]\nLoadCredentialEncrypted=server-key:/etc/conclave/server-key.cred\n' >/etc/systemd/system/conclave.service.d/key.conf
mv /etc/conclave/conclave.yaml /root
cat >/etc/conclave/conclave.yaml <<-'EOF'
	data-dir: /var/lib/conclave/own
	listen-client-urls: https://127.0.0.1:2379
	advertise-client-urls: https://127.0.0.1:2379
	cert-file: /etc/conclave/m1.pem
	key-file: /run/credentials/conclave.service/server-key
EOF
systemctl daemon-reload
systemctl start conclave
conclave --command-timeout 60s --endpoints https://127.0.0.1:2379 --cacert /root/own/ca.pem put greeting hello
mv /root/conclave.yaml /etc/conclave

# Removed, it stops, and the data stays.
systemctl enable conclave
dpkg -r conclave
if systemctl is-active conclave; then exit 1; fi
[ -d /var/lib/conclave/member ]
[ ! -e /usr/bin/conclave ]

# Installed again, it is still enabled, unless it was purged.
dpkg -i /conclave_*.deb | grep 'systemctl start conclave-backup.timer'
systemctl is-enabled conclave
dpkg --purge conclave
dpkg -i /conclave_*.deb | grep 'systemctl enable --now conclave'
if systemctl is-enabled conclave conclave-backup.timer; then exit 1; fi
