package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/test/faultdisk"
)

// The systems that can be measured.
const (
	etcdSystem     = "etcd"
	conclaveSystem = "conclave"
	earlierSystem  = "earlier" // another build of conclave; see -earlier
	emptySystem    = "empty"
)

// options are the flags shared by all commands that measure.
type options struct {
	systems  []string      // in the order of their turns
	etcd     string        // path of the etcd binary
	conclave string        // path of the conclave binary; empty: build it
	earlier  string        // path of another conclave binary; empty: none
	flags    string        // further flags of conclave's members, separated by spaces
	dir      string        // parent of the data directories; empty: the system's
	mtls     bool          // certificates on both ports, for every system
	mtlsOnly string        // mutual TLS for one system only; empty: see mtls
	rounds   int           // how often each system is measured
	duration time.Duration // of one measured load
	warmup   time.Duration // of each load, before it is measured
	loads    string        // names of loads to run, comma separated; empty: all
	conns    int           // greatest number of connections of one load
	keys     int           // size of the key space
	value    int           // bytes of a value

	recommended     bool // report, run: see startRecommended
	noBackupOrAudit bool // with recommended: conclave has no backups and no audit log

	fsyncDelay time.Duration // added to every fsync, on a separate disk for each member, from test/external/faultfs
	state      int           // report: MiB that the cluster holds
	clients    int           // report: number of clients that write meanwhile
	deferred   time.Duration // api: how long after a write the members may still work on it
	members    int           // large: members of each cluster
	versions   int           // large: how often each key is written to fill a cluster
	quota      int           // large: GiB; 0: enough for the keys
	memory     int           // large: MiB for each member and command, with the page cache; 0: no limit
	namespaces int           // large: the keys are spread over that many; 0: none
	pods       bool          // large: values are pods
	compress   bool          // large: conclave compresses values
	cold       bool          // large: each step begins with the files out of the page cache
	nodes      int           // cluster: nodes of the cluster of Kubernetes
	scale      float64       // cluster: part of its load that is measured
	servers    int           // cluster: number of API servers
	out        string        // record: file for the recording
	kubernetes string        // record: directory with the programs of Kubernetes
}

// defaults are the settings of one command without flags.
type defaults struct {
	systems  string // these are also all systems that the command can measure
	rounds   int
	duration time.Duration
	keys     int                           // 0: 10,000
	more     func(*flag.FlagSet, *options) // flags of this command only; may be nil
}

// parseOptions parses the flags of a command that measures.
func parseOptions(name string, d defaults, args []string) (options, error) {
	o := options{state: 1, clients: 1, members: members, versions: 1, nodes: 1, scale: 1, servers: 1}
	var systems string
	set := flag.NewFlagSet("bench "+name, flag.ContinueOnError)
	set.StringVar(&systems, "systems", d.systems, "systems to measure, in turn")
	set.StringVar(&o.etcd, "etcd", "bin/interop/etcd", "etcd binary (make interop-programs builds it)")
	set.StringVar(&o.conclave, "conclave", "", "conclave binary (default: build ./cmd/conclave)")
	set.StringVar(&o.earlier, "earlier", "", "another conclave binary, to compare with: measured as system \"earlier\", in turn with the others")
	set.StringVar(&o.flags, "conclave-flags", "", "further flags for the members of system \"conclave\", separated by spaces; {cluster} is a directory that they share. To measure their cost, pass the same binary as -earlier")
	set.StringVar(&o.dir, "dir", "", "directory for the data directories, on the disk to measure (default: the temporary directory)")
	set.BoolVar(&o.mtls, "mtls", false, "mutual TLS on client and peer ports of every system")
	set.StringVar(&o.mtlsOnly, "mtls-only", "", "mutual TLS on the ports of this system, the others without")
	set.IntVar(&o.rounds, "rounds", d.rounds, "rounds; in each, every system is measured once")
	set.DurationVar(&o.duration, "duration", d.duration, "measured time of one load, or of one look")
	set.DurationVar(&o.warmup, "warmup", time.Second, "time each load runs before it is measured")
	set.StringVar(&o.loads, "loads", "", "loads to run, comma separated (default: all)")
	set.IntVar(&o.conns, "conns", 100, "most connections of one load; its clients share them")
	set.IntVar(&o.keys, "keys", cmp.Or(d.keys, 10_000), "number of keys")
	set.IntVar(&o.value, "value", 256, "bytes of a value")
	if d.more != nil {
		d.more(set, &o)
	}

	if err := set.Parse(args); err != nil {
		return o, err
	}
	if set.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q: %s takes flags only", set.Arg(0), name)
	}

	o.systems = strings.Split(systems, ",")
	known := strings.Split(d.systems, ",")
	if o.earlier != "" {
		o.systems = append(o.systems, earlierSystem)
		known = append(known, earlierSystem)
	}
	if o.recommended {
		o.systems = slices.DeleteFunc(o.systems, func(s string) bool { return s == emptySystem || s == bareSystem })
	}
	return o, o.validate(known)
}

// recommendedFlag adds -recommended to a command.
func recommendedFlag(set *flag.FlagSet, o *options) {
	set.BoolVar(&o.recommended, "recommended", false, "mutual TLS and authentication; for conclave also the built-in CA, autopilot, continuous backup and the audit log")
}

// validate refuses options that cannot be measured. known are the systems that the command can
// measure.
func (o options) validate(known []string) error {
	for i, s := range o.systems {
		if !slices.Contains(known, s) || slices.Contains(o.systems[:i], s) {
			return fmt.Errorf("-systems %q: name each of %s at most once", strings.Join(o.systems, ","), strings.Join(known, ", "))
		}
	}

	for name, n := range map[string]int{"rounds": o.rounds, "conns": o.conns, "keys": o.keys, "value": o.value, "state": o.state, "clients": o.clients, "members": o.members, "versions": o.versions, "nodes": o.nodes, "apiservers": o.servers} {
		if n < 1 {
			return fmt.Errorf("-%s %d: use 1 or more", name, n)
		}
	}
	if o.duration <= 0 || o.warmup < 0 {
		return fmt.Errorf("-duration %s -warmup %s: a load needs a positive duration", o.duration, o.warmup)
	}
	if o.scale <= 0 || o.scale > 1 {
		return fmt.Errorf("-scale %g: use more than 0 and at most 1", o.scale)
	}

	if o.mtlsOnly != "" && (o.mtls || !slices.Contains(o.systems, o.mtlsOnly)) {
		return fmt.Errorf("-mtls-only %q: name one of -systems, without -mtls", o.mtlsOnly)
	}
	if o.recommended && (len(o.systems) == 0 || o.mtlsOnly != "") {
		return errors.New("-recommended needs etcd or conclave in -systems, and does not take -mtls-only")
	}
	if o.fsyncDelay < 0 {
		return fmt.Errorf("-fsync-delay %s: use 0 or more", o.fsyncDelay)
	}

	if o.needsDisks() {
		if err := faultdisk.Available(); err != nil {
			return fmt.Errorf("members need disks of their own here: %w", err)
		}
	}
	if slices.Contains(o.systems, etcdSystem) {
		if _, err := os.Stat(o.etcd); err != nil {
			return fmt.Errorf("-etcd %q: %w; build it with make interop-programs", o.etcd, err)
		}
	}
	return nil
}

// needsDisks reports whether members have their data on separate disks.
func (o options) needsDisks() bool { return o.fsyncDelay > 0 }

// secured reports whether a system has mutual TLS on its ports.
func (o options) secured(system string) bool { return o.mtls || o.mtlsOnly == system }
