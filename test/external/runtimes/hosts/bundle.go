package hosts

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// capabilities omit those that act on the whole machine, such as loading modules and setting the clock.
var capabilities = strings.Fields(`CAP_AUDIT_WRITE CAP_CHOWN CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH CAP_FOWNER CAP_FSETID
	CAP_IPC_LOCK CAP_IPC_OWNER CAP_KILL CAP_MKNOD CAP_NET_ADMIN CAP_NET_BIND_SERVICE CAP_NET_RAW CAP_SETFCAP CAP_SETGID
	CAP_SETPCAP CAP_SETUID CAP_SYS_ADMIN CAP_SYS_CHROOT CAP_SYS_NICE CAP_SYS_PTRACE`)

// maskedUnits would configure the shared kernel, or only use CPU.
var maskedUnits = strings.Fields(`systemd-sysctl.service systemd-binfmt.service systemd-modules-load.service
	systemd-pstore.service systemd-random-seed.service proc-sys-fs-binfmt_misc.automount sys-kernel-config.mount
	sys-kernel-debug.mount sys-kernel-tracing.mount getty.target console-getty.service fstrim.timer apt-daily.timer
	apt-daily-upgrade.timer docker.service docker.socket containerd.service`)

// engineFolders, in /var/lib, are outside of the host's overlay, because engines keep overlays or databases in them.
var engineFolders = []string{"docker", "containerd", "kubelet", "volumes"}

// bootScript is a host's first process. Engines need shared mounts, and the settings of the host's own network.
const bootScript = `
mount --make-rshared /
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net
touch /run/booted
exec "$@"`

// createBundle mounts the host's root folder, and writes its configuration for runc.
func (h *Host) createBundle() {
	h.t.Helper()
	for _, name := range append([]string{"root", "upper", "work"}, engineFolders...) {
		h.check(os.Mkdir(filepath.Join(h.dir, name), 0o755))
	}
	root := filepath.Join(h.dir, "root")
	layers := fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%[2]s/work", workPath("debian"), h.dir)
	h.runOutside("mount", "-t", "overlay", "-o", layers, "overlay", root)
	h.t.Cleanup(func() { h.runOutside("umount", "--lazy", root) })

	for name, content := range map[string]string{
		"hostname":    h.Name + "\n",
		"hosts":       "127.0.0.1 localhost\n" + h.Addr + " " + h.Name + "\n",
		"resolv.conf": "nameserver " + Gateway + "\n",
	} {
		path := filepath.Join(root, "etc", name)
		h.check(os.RemoveAll(path)) // it can be a link
		h.check(os.WriteFile(path, []byte(content), 0o644))
	}
	for _, unit := range maskedUnits {
		h.check(os.Symlink("/dev/null", filepath.Join(root, "etc/systemd/system", unit)))
	}
	config, err := json.Marshal(h.spec())
	h.check(err)
	h.check(os.WriteFile(filepath.Join(h.dir, "config.json"), config, 0o600))
}

type object = map[string]any

// spec returns the container's configuration, in the format of the OCI runtime specification.
func (h *Host) spec() object {
	args := []string{"sh", "-ec", bootScript, "boot"}
	if h.systemd {
		args = append(args, "/sbin/init")
	} else {
		args = append(args, "catatonit", "-P")
	}

	var namespaces []object
	for _, kind := range []string{"pid", "ipc", "uts", "mount", "cgroup", "network"} {
		namespaces = append(namespaces, object{"type": kind})
	}

	path := "/usr/local/bin:/usr/sbin:/usr/bin:/opt/containers/bin:/opt/kubernetes/bin"
	return object{
		"ociVersion": "1.0.2",
		"hostname":   h.Name,
		"root":       object{"path": "root"},
		"mounts":     h.mounts(),
		"process": object{
			"args":         args,
			"cwd":          "/root",
			"env":          []string{"PATH=" + path, "HOME=/root", "container=oci"},
			"capabilities": object{"bounding": capabilities, "effective": capabilities, "permitted": capabilities},
		},
		"linux": object{
			"cgroupsPath":   parentCgroup() + "/" + h.id(), // relative, to stay within the caller's limits
			"namespaces":    namespaces,
			"readonlyPaths": []string{"/proc/sys", "/proc/sysrq-trigger"},
			// Docker allows /dev/console in every container, and a cgroup cannot allow more than its parent.
			"resources": object{"devices": []object{{"allow": true, "type": "c", "major": 5, "minor": 1, "access": "rwm"}}},
		},
	}
}

func (h *Host) mounts() []object {
	mount := func(destination, kind, source string, options ...string) object {
		return object{"destination": destination, "type": kind, "source": source, "options": options}
	}

	cgroups := "cgroup" // the version that has the machine's controllers
	if h.systemd {
		cgroups = "cgroup2" // systemd 257 does not boot with version 1
	}

	mounts := []object{
		mount("/proc", "proc", "proc"),
		mount("/dev", "tmpfs", "tmpfs", "mode=755"),
		mount("/dev/pts", "devpts", "devpts", "newinstance", "ptmxmode=0666"),
		mount("/dev/shm", "tmpfs", "tmpfs"),
		mount("/run", "tmpfs", "tmpfs", "mode=755"),
		mount("/sys", "sysfs", "sysfs", "ro"),
		mount("/sys/fs/cgroup", cgroups, cgroups, "rw"),
		mount("/share", "bind", Share(), "bind"),
		mount("/src", "bind", Repository(), "bind", "ro"),
		mount("/dist", "bind", workPath("dist"), "bind", "ro"),
		mount("/opt/containers", "bind", workPath("containers"), "bind", "ro"),
		mount("/opt/kubernetes", "bind", workPath("kubernetes"), "bind", "ro"),
	}
	for _, name := range engineFolders {
		mounts = append(mounts, mount("/var/lib/"+name, "bind", filepath.Join(h.dir, name), "bind"))
	}
	return mounts
}
