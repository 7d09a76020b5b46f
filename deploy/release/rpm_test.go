package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// hostScript is a script that runs in its own mount namespace and directory. It builds a host in ./root, with an overlay of
// /usr. The rpm database there has only our packages, so they are installed with --nodeps.
const hostScript = `
mkdir -p root/etc root/dev root/tmp root/run root/var/lib root/usr upper work
mount -t overlay overlay -o lowerdir=/usr,upperdir=upper,workdir=work root/usr
for dir in bin sbin lib lib64; do ln -s usr/$dir root/$dir; done
touch root/dev/null
echo root:x:0:0::/root:/bin/sh >root/etc/passwd
echo root:x:0: >root/etc/group
manage() { rpm --root "$PWD/root" --dbpath /var/lib/rpm "$@"; }

[ "$(manage -qp --requires "$1"/conclave_*.rpm | grep /)" = /usr/sbin/useradd ]
manage --install --nodeps "$1"/conclave_*.rpm
chroot root conclave
[ "$(chroot root stat -c '%U %a' /var/lib/conclave)" = 'conclave 700' ]
touch root/var/lib/conclave/data
echo '# mine' >>root/etc/conclave/conclave.yaml

manage --upgrade --nodeps "$2"/conclave_*.rpm "$2"/conclave-etcd-compat_*.rpm
[ "$(manage --query conclave)" = conclave-1.2.4-1.$(uname -m) ]
chroot root etcdctl
# Debian's unit would ignore /etc/etcd/etcd.conf, and start an empty member.
[ -z "$(manage --query --scripts conclave-etcd-compat; manage --query --list conclave-etcd-compat | grep systemd)" ]
grep '# mine' root/etc/conclave/conclave.yaml

manage --erase conclave-etcd-compat conclave
[ ! -e root/usr/bin/conclave ] && [ ! -L root/usr/bin/etcdctl ]
ls root/var/lib/conclave/data root/etc/conclave/conclave.yaml.rpmsave
`

// rpm installs, upgrades and removes the packages; what the operator wrote and the data stay.
func TestRPM_installedUpgradedRemoved(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("[host] mounts the file system of a host: run it as root")
	}
	root := newTestRepo(t)
	outs := []string{filepath.Join(t.TempDir(), "dist"), filepath.Join(t.TempDir(), "dist")}
	for i, version := range []string{"1.2.3", "1.2.4"} {
		file := filepath.Join(root, "internal", "base", "version", "doc.go")
		if err := os.WriteFile(file, []byte(strings.Replace(read(t, file), "1.2.3", version, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := release(root, outs[i], []string{"linux/" + runtime.GOARCH}, "", projectRegistry); err != nil {
			t.Fatal(err)
		}
	}
	run(t, t.TempDir(), "unshare", "--mount", "bash", "-euxc", hostScript, "rpm", outs[0], outs[1])
}
