# The package on three clean Debian hosts, as docs/install.md has it. ROOT is a clean Debian, PACKAGES
# is a directory with the packages, and SYSTEMCTL stands in for systemd.
. ./bed.sh

for n in 0 1 2; do
	host=$HOSTS/infra$n
	mkdir "$host/upper" "$host/work" "$host/root"
	mount -t overlay overlay -o "lowerdir=$ROOT,upperdir=$host/upper,workdir=$host/work" "$host/root"
	mount -t proc proc "$host/root/proc"
	mount --rbind /dev "$host/root/dev"
	install -m 644 "$host"/etc/{hosts,resolv.conf} "$host/root/etc/"
	mkdir "$host/root/packages"
	mount --bind "$PACKAGES" "$host/root/packages"
	touch "$host/root/usr/local/bin/systemctl"
	mount --bind "$SYSTEMCTL" "$host/root/usr/local/bin/systemctl"
done
printf 'infra%d 10.0.1.1%d\n' 0 0 1 1 2 2 | write hub hosts.txt
start hub conclave dns serve --hosts hosts.txt --dns-domain example.com --listen-dns 10.0.1.1:53

for n in 0 1 2; do
	on infra$n sh -c 'dpkg -i /packages/conclave_*.deb'
	on infra$n sed -i -E 's/^#(discovery-srv|cluster-size|autopilot):/\1:/' /etc/conclave/conclave.yaml
done
# Nothing is started that has no secret.
fails on infra0 systemctl start conclave | expect 'Error: --cluster-secret-file /etc/conclave/cluster.secret: no such file; if the cluster exists, copy its secret'

on infra0 conclave cluster-secret new --out /etc/conclave/cluster.secret
for n in 1 2; do
	on infra0 cat /etc/conclave/cluster.secret | on infra$n install -m 600 /dev/stdin /etc/conclave/cluster.secret
done
for n in 0 1 2; do
	start infra$n systemctl start conclave
done
again on infra0 conclave cert issue --profile client --cn root --out /root --cluster-secret-file /etc/conclave/cluster.secret --data-dir /var/lib/conclave
tls="--cacert /root/ca.pem --cert /root/root.pem --key /root/root-key.pem"
again on infra0 conclave --discovery-srv example.com $tls endpoint health --cluster | expect infra0.example.com infra1.example.com infra2.example.com
on infra0 conclave --discovery-srv example.com $tls put greeting hello
fails on infra1 conclave --endpoints https://infra1.example.com:2379 --command-timeout 2s get greeting >/dev/null
on infra2 sh -c 'ps -o user= -C conclave || stat -c %U /var/lib/conclave/member' | expect conclave

# A backup, as the timer starts it. Of three files the newest two stay, and of others all.
on infra1 sh -c 'sed -i "s/conclave-backup 14/conclave-backup 2/" /usr/lib/systemd/system/conclave-backup.service'
on infra1 install -d -o conclave /var/lib/conclave-backup
on infra1 touch /var/lib/conclave-backup/conclave-2001-01-01T000000Z.db /var/lib/conclave-backup/conclave-2002-01-01T000000Z.db /var/lib/conclave-backup/mine.db
on infra1 systemctl start conclave-backup | expect 'Snapshot saved at /var/lib/conclave-backup/conclave-'
[ "$(on infra1 ls /var/lib/conclave-backup | wc -l)" = 3 ]
on infra1 ls /var/lib/conclave-backup | expect conclave-2002 mine.db

# An upgrade keeps what the operator wrote.
on infra0 sh -c 'dpkg -i /packages/conclave_*.deb /packages/conclave-etcd-compat_*.deb'
on infra0 grep discovery-srv: /etc/conclave/conclave.yaml | expect 'discovery-srv: example.com'
on infra0 etcdctl --discovery-srv example.com $tls get greeting --print-value-only | expect hello
on infra0 etcd --version | expect 'etcd Version: 3.'
# Debian's etcd would replace the links, so it is not installed beside them.
on infra0 sh -c 'mkdir -p /tmp/etcd/DEBIAN && printf "Package: etcd-client\nVersion: 3.4\nArchitecture: all\nMaintainer: a\nDescription: a\n" >/tmp/etcd/DEBIAN/control &&
	dpkg-deb --build /tmp/etcd /tmp/etcd.deb'
fails on infra0 dpkg -i /tmp/etcd.deb | expect 'conclave-etcd-compat conflicts with etcd-client'

# Removed, even with its configuration, the package leaves the data and the secret.
on infra0 dpkg --purge conclave-etcd-compat conclave
on infra0 ls /var/lib/conclave /etc/conclave | expect member pki cluster.secret
fails on infra0 ls /usr/bin/conclave >/dev/null
