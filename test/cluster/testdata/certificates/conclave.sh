# The life of the certificates of a conclave of three members. The operator is on m1.
. ./bed.sh
operator=m1 admin=admin/root

# renewed: all clients have certificates of the newest CA, and it is the only one.
renewed() {
	on app 'conclave cert renew --force app.pem'
	on app 'systemctl reload app'
	on m1 'conclave cert renew --force admin/root.pem'
	on m1 'conclave cert ca retire --yes'
}

step 'a cluster with mutual TLS on both ports'
on m1 'conclave cluster-secret new'
for m in m2 m3; do copy m1 $m cluster.secret; done
for m in m1 m2 m3; do
	on $m 'cat >settings' <<-END
		$(urls $m)
		ETCD_INITIAL_CLUSTER=m1=$(peer m1),m2=$(peer m2),m3=$(peer m3)
		CONCLAVE_CLUSTER_SECRET_FILE=cluster.secret
	END
	on $m 'systemctl start conclave'
done
ask healthy
on m1 'conclave cert issue root --cluster-secret-file cluster.secret --data-dir data --out admin'

step 'a certificate for a client'
on m1 'conclave user add app --readwrite /app/ --cert-out app'
copy m1 app app/ca.pem app/app.pem app/app-key.pem
ask load app
step -
on m1 'conclave user add bob --readwrite /bob/ --cert-out bob'
copy m1 bob bob/ca.pem bob/bob.pem bob/bob-key.pem
ask load bob

step 'one client revoked'
on m1 'conclave cert revoke --user bob'
ask refused bob

step 'another CA'
on m1 'conclave cert ca rotate'
renewed

step 'an application admitted to its prefix'
on m1 'conclave user add web --readwrite /web/ --cert-out web'
copy m1 web web/ca.pem web/web.pem web/web-key.pem
ask load web
ask served web

step 'that application removed'
on m1 'conclave user delete web --purge'
ask refused web

step -
on m1 'conclave snapshot save backup.db'
step 'all hosts restored from a snapshot'
for m in m2 m3; do copy m1 $m backup.db; done
for m in m1 m2 m3; do on $m 'systemctl stop conclave'; done
for m in m1 m2 m3; do
	on $m 'set -a; . ./settings; conclave restore backup.db --restore-cas keep --yes' # the package's settings need no loading
	on $m 'systemctl start conclave'
done
ask healthy
ask served app

step 'a host replaced whose disk was stolen'
ask stolen m3
on m1 'conclave member evict m3 --yes'
on m1 "until conclave member add m4 --peer-urls=$(peer m4) --join-token m4.token; do sleep 1; done" # refused while the members connect anew
copy m1 m4 m4.token
on m4 'cat >settings' <<-END
	$(urls m4)
	CONCLAVE_JOIN=$(peer m1)
	CONCLAVE_JOIN_TOKEN_FILE=m4.token
	CONCLAVE_HOST_KEY_FILE=host.key
END
on m4 'systemctl start conclave'
ask healthy
renewed
