package probe

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/base/errcode"
)

// etcdMember holds the findings of etcdPeers about the etcd that a start would take over.
type etcdMember struct {
	// resumeErr is why the converted member would refuse the settings.
	resumeErr error
	// learners are the other members that do not vote. A takeover does not wait for them.
	learners []bootstrap.Member
}

func (m *etcdMember) isLearner(peerURL string) bool {
	return slices.ContainsFunc(m.learners, func(learner bootstrap.Member) bool { return hasURL(learner, peerURL) })
}

func (m *etcdMember) isStoppedLearner(a doctor.Answer) bool {
	return m.isLearner(a.URL) && slices.Contains([]doctor.State{doctor.Closed, doctor.Silent, doctor.Nowhere}, a.State)
}

// EtcdRunsOn reports whether a running etcd uses these directories.
func EtcdRunsOn(dataDir, walDir string) bool {
	dir := datadir.At(dataDir, walDir)
	if !dir.AwaitsTakeOver() {
		return false
	}
	files, err := dir.PreviewEtcd()
	return err == nil && files.Running
}

// TakesOver reports whether a start with these settings would take over an etcd.
func TakesOver(cfg config.Config) bool {
	return datadir.At(cfg.WithDefaults().DataDir, cfg.WalDir).AwaitsTakeOver()
}

// etcdPeers returns etcd's members, and completes the settings as the start after the conversion would. Like that
// start, it does not use discovery, which may be out of date.
func (d *dryRun) etcdPeers(ctx context.Context) (doctor.Peers, error) {
	h := d.host
	etcd, err := d.etcdFiles()
	if err != nil {
		return doctor.Peers{}, errors.New("etcd's members are unknown (see the check etcd-data)")
	}

	var respondsAt string
	if etcd.Running {
		if respondsAt, err = d.fetchEtcdMembers(ctx, &etcd); err != nil {
			return doctor.Peers{}, err
		}
	}

	selfIndex := slices.IndexFunc(etcd.Members, func(m bootstrap.Member) bool { return m.ID == etcd.Member })
	if selfIndex < 0 {
		return doctor.Peers{}, fmt.Errorf("--data-dir %q has member %x, which etcd does not list: specify the directory "+
			"of a current member", h.Dir.Path, etcd.Member)
	}
	d.etcd.learners = slices.DeleteFunc(slices.Clone(etcd.Members), func(m bootstrap.Member) bool {
		return m.ID == etcd.Member || !slices.Contains(etcd.Learners, m.ID)
	})

	h.SetIdentity(etcd.Identity(h.Config.InitialClusterToken, h.UserConfig.AdvertisePeerURLs.Strings()))
	h.Fresh = false
	d.etcd.resumeErr = h.Resume(ctx)

	plan := h.ID.Plan()
	plan.Members = d.withNames(etcd.Members)
	if h.IsSingleMember() { // nobody dials the listed URL, which is often that of an earlier container
		plan.Members[selfIndex].PeerURLs = h.ID.PeerURLs
		if etcd.Running {
			plan.Members[selfIndex].PeerURLs = []string{respondsAt}
		}
	}
	plan.PeerURLs = plan.Members[selfIndex].PeerURLs
	plan.Secure = config.AllSecure(plan.PeerURLs)
	return doctor.Peers{Plan: plan}, nil
}

// fetchEtcdMembers fills in the members from the peer port of the running etcd, which requires no user.
func (d *dryRun) fetchEtcdMembers(ctx context.Context, etcd *datadir.EtcdPreview) (at string, err error) {
	c := d.host.Config
	urls := ownURLs(c.AdvertisePeerURLs, c.ListenPeerURLs, "http://localhost:2380")
	probe, err := d.newPeerProbe(bootstrap.Plan{Self: etcd.Member, PeerURLs: urls})
	if err != nil {
		return "", err
	}
	defer probe.client.Close()

	var failures []string
	for _, u := range urls {
		answer := doctor.Answer{URL: u}
		switch running := probe.probe(ctx, &answer); {
		case running != nil && running.ClusterID == etcd.Cluster:
			etcd.Members = running.Members
			etcd.Learners = probe.learners(ctx, u)
			return u, nil
		case running != nil:
			failures = append(failures, fmt.Sprintf("%s belongs to cluster %x", u, running.ClusterID))
		case answer.Err != nil:
			failures = append(failures, fmt.Sprintf("%s: %v", u, answer.Err))
		default:
			failures = append(failures, u+" does not list its members")
		}
	}

	return "", fmt.Errorf("cannot query the etcd that is running on --data-dir %q (%s): run the doctor with all "+
		"of etcd's settings, and in its network", d.host.Dir.Path, strings.Join(failures, "; "))
}

// learners returns the learners that an etcd lists. If it does not respond, all members count as voters.
func (a *peerProbe) learners(ctx context.Context, peerURL string) (ids []uint64) {
	ctx, cancel := context.WithTimeout(ctx, host.ReportTimeout)
	defer cancel()
	var members []takeover.Member
	if reply, err := a.client.Get(ctx, peerURL, "/members"); err != nil || json.Unmarshal(reply.Body, &members) != nil {
		return nil
	}
	for _, m := range members {
		if m.Learner {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// ownURLs returns the URLs at which this host may reach one of its ports.
func ownURLs(advertised, listen config.URLs, etcdDefault string) []string {
	urls := advertised.Strings()
	for _, u := range listen {
		if !config.IsSocket(u) && config.IsWildcard(u.Hostname()) {
			u.Host = net.JoinHostPort("localhost", u.Port())
		}
		urls = append(urls, u.String())
	}
	if len(listen) == 0 {
		urls = append(urls, etcdDefault)
	}
	return slices.Compact(urls)
}

// serverVersion is the response to /version. Conclave is empty for an etcd.
type serverVersion struct{ EtcdServer, Conclave string }

func (a *peerProbe) version(ctx context.Context, peerURL string) (v serverVersion, err error) {
	ctx, cancel := context.WithTimeout(ctx, host.ReportTimeout)
	defer cancel()
	reply, err := a.client.Get(ctx, peerURL, "/version")
	if err == nil {
		err = json.Unmarshal(reply.Body, &v)
	}
	return v, err
}

// probeEtcdAuthentication reports whether the running etcd refuses an anonymous read. Unlike AuthStatus, that works
// with etcd 3.4, and adds no entry to the log. known is false if no JSON gateway responds.
func (d *dryRun) probeEtcdAuthentication(ctx context.Context) (enabled, known bool) {
	ctx, cancel := context.WithTimeout(ctx, host.ReportTimeout)
	defer cancel()

	c := d.host.Config
	tlsConfig := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // it sends no secret, and the start checks again
	if pair, err := tls.LoadX509KeyPair(c.ClientTLS.CertFile, c.ClientTLS.KeyFile); err == nil {
		tlsConfig.Certificates = []tls.Certificate{pair}
	}
	client := d.host.ClientWith(tlsConfig)
	defer client.Close()

	for _, u := range ownURLs(nil, slices.Concat(c.ListenClientHTTPURLs, c.ListenClientURLs), "http://localhost:2379") {
		reply, err := client.Post(ctx, u, "/v3/kv/range", `{"key":"AA==","count_only":true,"serializable":true}`)
		switch body := string(reply.Body); {
		case err != nil:
		case reply.Code == http.StatusOK:
			return false, true
		case errcode.RequiresLogin(body):
			return true, true
		}
	}
	return false, false
}
