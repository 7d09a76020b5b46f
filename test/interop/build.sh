#!/bin/sh
# Builds the real etcd, etcdctl and etcdutl into bin/interop/, at the versions in go.mod.
# Programs that were built from the same go.mod are kept.
#   FORCE=1     builds them again
#   TEST_SLOW=1 adds cfssl, which only a slow test needs
#   STEP_CA=1   adds step-ca from test/stepca, which takes several minutes
set -eu

here=$(cd "$(dirname "$0")" && pwd)
out=${1:-$here/../../bin/interop}
mkdir -p "$out"
out=$(cd "$out" && pwd)

for tool in etcd=go.etcd.io/etcd/server/v3 etcdctl=go.etcd.io/etcd/etcdctl/v3 etcdutl=go.etcd.io/etcd/etcdutl/v3 \
	cfssl=github.com/cloudflare/cfssl/cmd/cfssl cfssljson=github.com/cloudflare/cfssl/cmd/cfssljson \
	step-ca=github.com/smallstep/certificates/cmd/step-ca; do
	name=${tool%%=*}
	pkg=${tool#*=}
	case $name in cfssl*) [ -n "${TEST_SLOW:-}" ] || continue ;; esac
	cd "$here"
	tags=
	if [ "$name" = step-ca ]; then
		[ -n "${STEP_CA:-}" ] || continue
		cd ../stepca
		tags=noazurekms,notpmkms # they take longer to build than the rest
	fi
	stamp=$(go version; cat go.mod)
	if [ -z "${FORCE:-}" ] && [ -x "$out/$name" ] &&
		[ "$(cat "$out/.$name.stamp" 2>/dev/null)" = "$stamp" ]; then
		continue
	fi
	# The stamp leaves first, so that a build cut short is not taken as done.
	rm -f "$out/.$name.stamp"
	cgo=1
	case $name in cfssl* | step-ca) cgo=0 ;; esac # the tests need neither SQLite nor smart cards
	CGO_ENABLED=$cgo nice -n 10 go build -tags "$tags" -trimpath -o "$out/$name.tmp" "$pkg"
	mv "$out/$name.tmp" "$out/$name"
	printf '%s\n' "$stamp" >"$out/.$name.stamp"
	echo "built $out/$name"
done
