# The life of the certificates of an etcd of three members, with cfssl. The CA is on the host ops.
. ./bed.sh
operator=ops admin=./admin
ca=ca1 # the one that signs; everybody trusts those in ca.pem

# certify NAME PROFILE [FLAGS]: a certificate and its key.
certify() { on ops "cfssl gencert -ca=$ca.pem -ca-key=$ca-key.pem -config=profiles.json -profile=$2 -cn=$1 ${3:-} key.json | cfssljson -bare $1"; }
certify_member() { certify "$1" member "-hostname=$(address "$1"),127.0.0.1"; } # members on one machine call from 127.0.0.1

settings() {
	on "$1" 'cat >settings' <<-END
		$(urls "$1")
		ETCD_INITIAL_CLUSTER=$2
		ETCD_INITIAL_CLUSTER_STATE=$3
		ETCD_CERT_FILE=$1.pem
		ETCD_KEY_FILE=$1-key.pem
		ETCD_TRUSTED_CA_FILE=ca.pem
		ETCD_CLIENT_CERT_AUTH=true
		ETCD_CLIENT_CRL_FILE=crl.der
		ETCD_PEER_CERT_FILE=$1.pem
		ETCD_PEER_KEY_FILE=$1-key.pem
		ETCD_PEER_TRUSTED_CA_FILE=ca.pem
		ETCD_PEER_CLIENT_CERT_AUTH=true
		ETCD_PEER_CRL_FILE=crl.der
	END
}

# restart MEMBER...: one after the other, each when the one before serves again.
restart() {
	for m in "$@"; do
		on "$m" 'systemctl restart etcd'
		ask healthy
	done
}

# revoke NAME MEMBER...: etcd reads the list again for each new connection, and leaves open ones alone.
revoke() {
	local name=$1
	shift
	on ops "cfssl certinfo -cert=$name.pem | sed -n 's/.*\"serial_number\": \"\(.*\)\".*/\1/p' >>revoked"
	on ops "cfssl gencrl revoked $ca.pem $ca-key.pem 31536000 | base64 -d >crl.der"
	for m in "$@"; do copy ops "$m" crl.der; done
}

step 'a cluster with mutual TLS on both ports'
on ops 'cat >key.json' <<<'{"key": {"algo": "ecdsa", "size": 256}}'
on ops 'cat >profiles.json' <<'END'
{"signing": {"profiles": {
	"member": {"expiry": "8760h", "usages": ["digital signature", "server auth", "client auth"]},
	"client": {"expiry": "2160h", "usages": ["digital signature", "client auth"]}
}}}
END
on ops 'cfssl gencert -initca -cn="CA 1" key.json | cfssljson -bare ca1; cp ca1.pem ca.pem'
on ops 'touch revoked; cfssl gencrl revoked ca1.pem ca1-key.pem 31536000 | base64 -d >crl.der'
all="m1=$(peer m1),m2=$(peer m2),m3=$(peer m3)"
for m in m1 m2 m3; do
	certify_member $m
	copy ops $m ca.pem crl.der $m.pem $m-key.pem
	settings $m "$all" new
	on $m 'systemctl start etcd'
done
certify admin client
ask healthy

step 'a certificate for a client'
certify app client
copy ops app ca.pem app.pem app-key.pem
ask load app
step -
certify bob client
copy ops bob ca.pem bob.pem bob-key.pem
ask load bob

step 'one client revoked'
revoke bob m1 m2 m3
ask served bob
restart m1 m2 m3 # which ends his open connections
ask refused bob

step 'another CA'
on ops 'cfssl gencert -initca -cn="CA 2" key.json | cfssljson -bare ca2; cat ca2.pem >>ca.pem'
for m in m1 m2 m3; do copy ops $m ca.pem; done
restart m1 m2 m3 # etcd reads the CAs at its start only
ca=ca2
certify app client
copy ops app ca.pem app.pem app-key.pem
on app 'systemctl reload app'
certify admin client
for m in m1 m2 m3; do # certificates it reads again by itself
	certify_member $m
	copy ops $m $m.pem $m-key.pem
done
on ops 'cp ca2.pem ca.pem'
for m in m1 m2 m3; do copy ops $m ca.pem; done
restart m1 m2 m3
copy ops app ca.pem
on app 'systemctl reload app'

step -
for user in root admin app; do on ops "etcdctl user add $user --no-password; etcdctl user grant-role $user root"; done
on ops 'etcdctl auth enable'

step 'an application admitted to its prefix'
on ops 'etcdctl role add web'
on ops 'etcdctl role grant-permission web readwrite /web/ --prefix'
on ops 'etcdctl user add web --no-password'
on ops 'etcdctl user grant-role web web'
certify web client
copy ops web ca.pem web.pem web-key.pem
ask load web
ask served web

step 'that application removed'
on ops 'etcdctl user delete web' # which ends the access of its open connections, so no restart is needed
on ops 'etcdctl role delete web'
revoke web m1 m2 m3
ask refused web

step -
on m1 "env -u ETCDCTL_ENDPOINTS etcdctl --cacert ca.pem --cert ../ops/admin.pem --key ../ops/admin-key.pem --endpoints $(client m1) snapshot save backup.db"
step 'all hosts restored from a snapshot'
for m in m2 m3; do copy m1 $m backup.db; done
for m in m1 m2 m3; do on $m 'systemctl stop etcd'; done
for m in m1 m2 m3; do
	on $m "mv data old && etcdutl snapshot restore backup.db --data-dir data --name $m --initial-cluster $all --initial-advertise-peer-urls $(peer $m)"
	on $m 'systemctl start etcd'
done
ask healthy
ask served app

step 'a host replaced whose disk was stolen'
ask stolen m3
revoke m3 m1 m2
restart m1 m2 # which ends connections that were opened with its certificate
on ops "etcdctl member remove \$(etcdctl member list | sed -n 's/, started, m3,.*//p')"
on ops "until etcdctl member add m4 --peer-urls=$(peer m4); do sleep 1; done" # refused for five seconds after the restarts
certify_member m4
copy ops m4 ca.pem crl.der m4.pem m4-key.pem
settings m4 "m1=$(peer m1),m2=$(peer m2),m4=$(peer m4)" existing
on m4 'systemctl start etcd'
ask healthy
