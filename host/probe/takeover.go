package probe

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/health"
)

// The minor versions of etcd 3 whose data can be converted.
const oldestEtcd, newestEtcd = 4, 7

// minFreeBytes is the free space that a member needs to accept writes, as in the check free-space.
const minFreeBytes = 128 << 20

// TakesOver reports whether a start would take over an etcd. The methods whose names begin with Etcd require that.
func (p *Prober) TakesOver() bool { return p.etcdFiles != nil }

// etcdRuns reports whether the etcd that a start would take over is running.
func (p *Prober) etcdRuns() bool {
	files, _ := p.etcdFiles() // EtcdData reports the error
	return files.Running
}

// InvalidSettings returns all the errors of which Settings returns the first.
func (p *Prober) InvalidSettings() []error {
	return config.Problems(config.AtStage(p.cfg, host.ReadStage(p.cfg)))
}

// EtcdVersions checks the version of each running member.
func (p *Prober) EtcdVersions(ctx context.Context) (f doctor.Finding) {
	d := p.dryRun() // Peers reports its error
	probe, err := d.newPeerProbe(d.peers.Plan)
	if err != nil {
		return doctor.Finding{Unknown: err.Error()}
	}
	defer probe.client.Close()

	var versions []string
	for _, a := range p.survey().answers {
		if a.State != doctor.Serves {
			continue // the check members reports it
		}
		switch v, err := probe.version(ctx, a.URL); {
		case err != nil:
			f.Unknown = fmt.Sprintf("%s (%s) did not report its version: %v", a.Name, a.URL, err)
		case v.Conclave != "":
			versions = append(versions, a.Name+" runs conclave "+v.Conclave)
		case convertible(v.EtcdServer):
			versions = append(versions, a.Name+" runs etcd "+v.EtcdServer)
		default:
			f.Add(health.TakeoverBlocked.Text(fmt.Sprintf("%s runs etcd %q, but a takeover requires 3.%d to 3.%d: "+
				"move etcd to one of these versions first", a.Name, v.EtcdServer, oldestEtcd, newestEtcd)))
		}
	}

	f.Note = strings.Join(slices.Compact(versions), ", ")
	if f.Note == "" {
		f.Skipped = "requires a running etcd"
	}
	return f
}

func convertible(version string) bool {
	var minor int
	_, err := fmt.Sscanf(version, "3.%d.", &minor)
	return err == nil && minor >= oldestEtcd && minor <= newestEtcd
}

// EtcdSettings finds settings that are valid, but do not fit the state of this etcd.
func (p *Prober) EtcdSettings(ctx context.Context) (f doctor.Finding) {
	d := p.dryRun() // Peers reports its error
	h := d.host
	if err := d.etcd.resumeErr; err != nil {
		f.Add(health.TakeoverBlocked.From(err))
	}
	if !h.IsSingleMember() && !bootstrap.SpelledAlike(h.ID.PeerURLs, h.Recorded().PeerURLs) {
		f.Add(health.TakeoverBlocked.Text(fmt.Sprintf("etcd ignores --initial-advertise-peer-urls %s, but conclave would "+
			"move the member there: set it to %s", h.UserConfig.AdvertisePeerURLs, strings.Join(d.peers.PeerURLs, ","))))
	}

	if !h.RequiresAuthentication() {
		return f
	}
	files, _ := p.etcdFiles() // EtcdData reports an error
	enabled := files.Authentication
	checked := true
	if files.Running {
		enabled, checked = d.probeEtcdAuthentication(ctx)
	}

	const requirement = "--first-state and ETCD_ROOT_PASSWORD require that etcd has authentication enabled"
	switch {
	case !checked:
		f.Skipped = requirement + "; checking that requires etcd's JSON gateway or a stopped etcd"
	case !enabled:
		f.Add(health.TakeoverBlocked.Text(requirement + ": enable it with etcd first, or remove the setting"))
	}
	return f
}

// EtcdDirectory checks that the takeover can copy the database, and set etcd's files aside.
func (p *Prober) EtcdDirectory(context.Context) (f doctor.Finding) {
	dir := p.dir
	for _, err := range dir.TakeOverObstacles() {
		f.Add(health.TakeoverBlocked.From(err))
	}
	if log := dir.ExternalLog(); log != "" {
		if parent := spaceAt("wal-dir", filepath.Dir(log)); parent.Err != nil {
			f.Add(health.TakeoverBlocked.Text(fmt.Sprintf("--wal-dir %q cannot be renamed: %v; allow this user to write "+
				"to %s, or move the log into a subdirectory and use that as --wal-dir", dir.WAL, parent.Err, parent.Path)))
		}
	}

	database, err := os.Stat(dir.StatePath())
	space := spaceAt("data-dir", dir.Path)
	if err != nil || space.Err != nil {
		f.Unknown = "the space for a copy of the database is unknown (see the checks etcd-data and free-space)"
		return f
	}

	needed := database.Size() + minFreeBytes
	f.Note = fmt.Sprintf("the takeover copies the database, and requires at least %s of free space", humanize.Bytes(uint64(needed)))
	if space.Free < needed {
		f.Add(health.TakeoverBlocked.Text(fmt.Sprintf("--data-dir %q has %s free, but %s: free space on that disk, or enlarge it",
			dir.Path, humanize.Bytes(uint64(space.Free)), f.Note)))
	}
	return f
}

// EtcdData checks the database and the log of a stopped etcd.
func (p *Prober) EtcdData(context.Context) (f doctor.Finding) {
	switch files, err := p.etcdFiles(); {
	case err != nil:
		f.Add(health.TakeoverBlocked.From(err))
		return f
	case files.Refusal != nil:
		f.Add(health.TakeoverBlocked.From(files.Refusal))
		return f
	case files.Running:
		return doctor.Finding{Skipped: "requires a stopped etcd: whether the database and the log are intact, " +
			"and whether a database has every committed write; the takeover checks both before it converts"}
	}
	return doctor.Finding{Note: "the database and the log are readable; the takeover compares them with the other members'"}
}

// checkMissedEtcd returns an error if an etcd runs at this member's address, but the settings do not lead to its data.
func (p *Prober) checkMissedEtcd(ctx context.Context) error {
	d := p.dryRun()
	answers := p.survey().answers
	selfIndex := slices.IndexFunc(answers, func(a doctor.Answer) bool { return a.Own && a.State == doctor.Serves && a.Member == nil })
	if d.host.Recorded().Started || selfIndex < 0 {
		return nil
	}

	probe, err := d.newPeerProbe(d.peers.Plan)
	if err != nil {
		return err
	}
	defer probe.client.Close()

	v, _ := probe.version(ctx, answers[selfIndex].URL) // a server without a version is not an etcd
	if v.EtcdServer == "" || v.Conclave != "" {
		return nil
	}
	return fmt.Errorf("etcd is running at %s, but its data was not found in --data-dir %q: run the doctor with "+
		"etcd's --data-dir, --wal-dir, user, volumes and working directory", answers[selfIndex].URL, d.host.Dir.Path)
}
