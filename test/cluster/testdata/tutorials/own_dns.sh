# Three members with certificates from SRV records that nobody wrote: conclave serves them from a list of hosts.
. ./bed.sh

write hub hosts.txt <<-'EOF'
	infra0 10.0.1.10
	infra1 10.0.1.11
	infra2 10.0.1.12
EOF
start hub conclave dns serve --hosts hosts.txt --dns-domain example.com --listen-dns 10.0.1.1:53
again on infra0 dig +noall +answer SRV _etcd-server-ssl._tcp.example.com | expect '0 0 2380 infra0.example.com.' '0 0 2380 infra2.example.com.'
on infra0 dig +noall +answer SRV _etcd-client-ssl._tcp.example.com | expect '0 0 2379 infra0.example.com.' '0 0 2379 infra2.example.com.'

on hub conclave cluster-secret new --out cluster.secret
for host in infra0 infra1 infra2; do
	on $host mkdir /etc/conclave
	cat "$HOSTS/hub/cluster.secret" | on $host install -m 600 /dev/stdin /etc/conclave/cluster.secret
	start $host conclave --discovery-srv example.com --data-dir /var/lib/conclave
done
again on infra0 conclave cert issue --profile client --cn root --cluster-secret-file /etc/conclave/cluster.secret --data-dir /var/lib/conclave
works infra0 --discovery-srv example.com --cacert ca.pem --cert root.pem --key root-key.pem
