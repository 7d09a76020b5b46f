package host

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// SetIdentity sets the identity as it is, or will be, recorded in the data directory.
func (h *Host) SetIdentity(id datadir.Identity) { h.ID, h.recorded = id, id }

// Recorded returns the identity in the data directory. It differs from ID until changed settings
// are recorded.
func (h *Host) Recorded() datadir.Identity {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.recorded
}

// Record changes this member's identity in the data directory.
func (h *Host) Record(change func(*datadir.Identity)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.recorded
	change(&next)
	if err := h.Dir.Save(next); err != nil {
		return err
	}
	h.recorded = next
	return nil
}

// TryRecord is Record for a change without which the member can continue. It logs a failure as the caller's
// warning.
func (h *Host) TryRecord(change func(*datadir.Identity), warning string) {
	if err := h.Record(change); err != nil {
		h.Log.Warn().CallerSkipFrame(1).Err(err).Msg(warning)
	}
}

// RecordRebuild records that the state file is rebuilt from the log or from peers, and so may be from before the
// cluster had its incarnation ID.
func (h *Host) RecordRebuild() {
	if h.Recorded().StateHasIncarnation {
		h.TryRecord(func(id *datadir.Identity) { id.StateHasIncarnation = false }, "cannot record in the data directory that the database is rebuilt")
	}
}

// maxStarts bounds Identity.Starts.
const maxStarts = 16

// addStart adds this process, and its source of peers, to the identity.
func (h *Host) addStart() {
	if copies.Current(h.ID.Starts) == h.StartID {
		return
	}
	ids := append(strings.FieldsFunc(h.ID.Starts, func(r rune) bool { return r == ',' }), h.StartID)
	h.ID.Starts = strings.Join(ids[max(0, len(ids)-maxStarts):], ",")
	if config.PeerSourceOf(h.UserConfig).Flag != "" {
		h.ID.Discovery = config.DiscoveryOf(h.UserConfig)
	}
}

// RecordStart writes this start to the data directory. It precedes the first request to a peer, and follows
// the checks of the settings, so that a refused start changes nothing. A full disk must not keep a member
// from starting, so a failure is only logged.
func (h *Host) RecordStart() {
	if h.Recorded().Starts == h.ID.Starts {
		return
	}
	h.TryRecord(func(id *datadir.Identity) {
		id.Starts = h.ID.Starts
		id.StartCount++
		id.Discovery = h.ID.Discovery
		id.WALDir = h.Dir.ExternalLog()
		id.RenamedTo = h.ID.RenamedTo
		if slices.Equal(id.PeerURLs, h.ID.PeerURLs) { // a move records the flag when it is committed
			id.PeerFlag = h.ID.PeerFlag
		}
	}, "cannot record this start in the data directory")
}

// RecordStarted records that the member may vote from here on, whether it has the built-in CA, and its client URLs
// and backups for commands on this host. Only the record changes, because other goroutines already read ID.
func (h *Host) RecordStarted(builtInCA bool) error {
	recorded := h.Recorded()
	sameCA := recorded.BuiltInCA != nil && *recorded.BuiltInCA == builtInCA
	sameURLs := slices.Equal(recorded.ClientURLs, h.ID.ClientURLs) && recorded.MovedFrom == ""
	samePorts := slices.Equal(recorded.PublishedPorts, h.ID.PublishedPorts)
	backupTo := config.PublicValue("backup-to", config.AbsoluteLocation(h.Config.BackupTo))
	sameSettings := sameCA && sameURLs && samePorts && recorded.BackupTo == backupTo
	if h.ID.Started && sameSettings {
		return nil
	}

	change := func(id *datadir.Identity) {
		id.Started = true
		id.BuiltInCA = &builtInCA
		id.ClientURLs = h.ID.ClientURLs
		id.PublishedPorts = h.ID.PublishedPorts
		id.MovedFrom = ""
		id.BackupTo = backupTo
	}
	if !h.ID.Started {
		return h.Record(change)
	}
	h.TryRecord(change, "cannot record the member's settings in the data directory; retrying at the next start")
	return nil
}

// RecordRejection records start.Step.RejectedAs and RejectedBy. It drops the start IDs after the rejected one,
// so that restarts by a supervisor cannot push that one out of Identity.Starts. "" lifts the rejection.
func (h *Host) RecordRejection(rejected string, by []bootstrap.Member) error {
	if rejected == "" && h.Recorded().RejectedAs == "" {
		return nil
	}
	return h.Record(func(id *datadir.Identity) {
		id.RejectedAs = rejected
		if len(by) > 0 || rejected == "" {
			id.RejectedBy = by
		}
		if before, _, found := strings.Cut(id.Starts, rejected); found && rejected != "" {
			id.Starts = before + rejected
		}
	})
}

// Restored reports whether this is the first start with a restored directory.
func (h *Host) Restored() bool {
	fromSnapshot := datadir.Origin(h.ID.Instance) != "" && datadir.FirstStateDigest(h.ID.Instance) == ""
	return !h.Fresh && !h.ID.Started && fromSnapshot
}

// IsSingleMember reports whether the directory was made for a cluster with one member.
func (h *Host) IsSingleMember() bool { return len(h.ID.Members) == 1 }

// Identify creates the identity for a first start. If an earlier attempt to join was interrupted, the
// directory keeps its instance ID, which other members may have recorded. firstState is the digest of
// --first-state, or empty. ancestors are those of the member's cluster.
func (h *Host) Identify(ctx context.Context, plan bootstrap.Plan, joining bool, firstState string, ancestors []string) error {
	if err := h.checkPeerPort(plan); err != nil {
		return err
	}

	instance := datadir.NewInstance()
	switch {
	case joining:
		instance += datadir.JoinMark
	case firstState != "":
		instance += datadir.OriginMark + datadir.FirstStateMark + firstState
	}

	if !h.Fresh && h.ID.MemberID != plan.Self && h.Dir.Discard() {
		h.Fresh = true // it never voted with the intended ID
	}
	if !h.Fresh {
		if h.ID.MemberID != plan.Self || h.ID.ClusterID != plan.ClusterID {
			return fmt.Errorf("--data-dir %q was initialized for member %x of cluster %x, but the cluster now lists this host as member %x of %x: run \"conclave reset\", and start again",
				h.Dir.Path, h.ID.MemberID, h.ID.ClusterID, plan.Self, plan.ClusterID)
		}
		instance = h.ID.Instance
	}

	h.ID = datadir.Identity{
		Format:       datadir.Format,
		Instance:     instance,
		ClusterID:    plan.ClusterID,
		MemberID:     plan.Self,
		Name:         plan.Name,
		PeerURLs:     plan.PeerURLs,
		PeerFlag:     h.peerFlag(),
		ClientURLs:   plan.ClientURLs,
		Token:        plan.Token,
		Members:      plan.Members,
		Joining:      joining,
		Recovered:    inheritedSuccession(plan.Recovered),
		Ancestors:    ancestors,
		Starts:       h.StartID,
		Discovery:    config.DiscoveryOf(h.UserConfig),
		WALDir:       h.Dir.ExternalLog(),
		Unconfigured: config.PeerSourceOf(h.UserConfig).Flag == "",

		PublishedPorts: h.ID.PublishedPorts, // CheckPorts may have looked them up
	}
	h.recorded = h.ID
	return h.fillURLs(ctx)
}

// inheritedSuccession returns what a member records when it joins a recovered cluster. It must send the
// same headers: the survivor may be down when members of the former cluster rejoin.
func inheritedSuccession(r bootstrap.Recovered) *datadir.Succession {
	if len(r.From) == 0 {
		return nil
	}
	return &datadir.Succession{Clusters: r.From, At: r.At}
}

// Locate finds this host in the member list of a running cluster. The configured list of members must match
// only with --initial-cluster-state existing. Otherwise it may be that of the first start, and out of date.
func (h *Host) Locate(ctx context.Context, plan bootstrap.Plan, running bootstrap.Running) (bootstrap.Plan, error) {
	fixedList := !config.UsesConsent(h.Config) && !h.Config.Autopilot
	if h.Config.InitialClusterState == config.ClusterStateExisting && fixedList {
		return plan.Join(ctx, h.Resolver.LookupHost, running)
	}
	return plan.Adopt(ctx, h.Resolver.LookupHost, running)
}

// Resume lets an existing member keep its name and its URLs, unless new ones are set. It does
// not apply the defaults of a first start: with them, a member with certificates would serve
// clients in plaintext.
func (h *Host) Resume(ctx context.Context) error {
	if err := cmp.Or(h.CheckAdoption(), h.checkOldPeers()); err != nil {
		return err
	}

	if h.leavesPlaintextClients() {
		h.ID.ClientURLs = config.SecureURLs(h.ID.ClientURLs)
	}
	if len(h.ID.ClientURLs) == 0 { // restored, and starts for the first time
		h.ID.ClientURLs = h.restoredClientURLs()
	}
	if urls := h.UserConfig.AdvertiseClientURLs; len(urls) > 0 {
		h.ID.ClientURLs = urls.Strings()
	}

	if urls := h.UserConfig.AdvertisePeerURLs; len(urls) > 0 {
		if err := h.checkNewScheme(urls); err != nil {
			return err
		}
	}
	h.ID.Name, h.ID.PeerURLs = h.resumesAs()
	if !h.peerFlagUndecided {
		h.ID.PeerFlag = h.peerFlag()
	}
	if h.secretProtectsPeers() && !config.AllSecure(h.ID.PeerURLs) {
		return h.plaintextMemberError()
	}

	// A member that keeps a name in place of the flag's address listens as it did at its first start.
	flagURLs := h.UserConfig.AdvertisePeerURLs.Strings()
	if len(flagURLs) == 0 || bootstrap.SpelledAlike(flagURLs, h.ID.PeerURLs) {
		h.Config.ListenPeerURLs = h.UserConfig.ListenPeerURLs
	}
	h.Config.ListenClientURLs = h.UserConfig.ListenClientURLs
	return h.fillURLs(ctx)
}

// resumesAs returns the name and the peer URLs that the settings give an existing member.
func (h *Host) resumesAs() (name string, peerURLs []string) {
	return cmp.Or(h.UserConfig.Name, h.ID.Name), h.resumedPeerURLs()
}

// checkNewScheme checks the peer URLs with which a member is restarted.
func (h *Host) checkNewScheme(urls config.URLs) error {
	wasSecure := config.AllSecure(h.ID.PeerURLs)
	isSecure := config.AllSecure(urls.Strings())
	switch {
	case wasSecure == isSecure || len(h.ID.PeerURLs) == 0:
		return nil
	case h.Restored() && h.IsSingleMember(): // the member has never spoken to another one
		return nil
	case wasSecure && h.OldPeersClosed():
		return fmt.Errorf("--initial-advertise-peer-urls %s: the cluster has adopted the built-in CA, which cannot be undone: "+
			"start with the cluster secret, and either change the URLs to https or keep --adopt-ca", urls)
	case wasSecure:
		return fmt.Errorf("--initial-advertise-peer-urls %s: the members use https for peer traffic, and this member previously advertised %s; keep the scheme",
			urls, strings.Join(h.ID.PeerURLs, ","))
	case h.Config.ClusterSecretFile != "":
		return h.plaintextMemberError()
	}

	if u, ok := config.FirstPlain(h.UserConfig.ListenPeerURLs); ok {
		return fmt.Errorf("--listen-peer-urls %s: with --initial-advertise-peer-urls %s, peers connect to this port with TLS; use https in both flags", u.String(), urls)
	}
	return nil
}

// secretProtectsPeers reports whether the member has a cluster secret, and no other transport for its peers.
func (h *Host) secretProtectsPeers() bool {
	return h.Config.ClusterSecretFile != "" && !h.OldPeersOpen()
}

// plaintextMemberError returns the error for a directory that was prepared for http, and first starts with a secret.
func (h *Host) plaintextMemberError() error {
	return fmt.Errorf("--cluster-secret-file %s: the member in --data-dir %q uses plaintext for peer traffic (%s): "+
		"restore a snapshot into members with https URLs. Or start the cluster with --cluster-secret-file=, and later %s",
		h.Config.ClusterSecretFile, h.Dir.Path, strings.Join(h.ID.PeerURLs, ","), config.AdoptAdvice)
}

// CheckSchemes refuses a plan in which some members would use TLS between each other and others
// plaintext, or in which members use TLS without certificates.
func (h *Host) CheckSchemes(plan bootstrap.Plan) error {
	secure := plan.Secure || h.secretProtectsPeers()
	needsNoSecret := h.Config.JoinTokenFile != "" || (!h.Fresh && h.hasPKI())
	if secure && !needsNoSecret && !config.HasCertificate(h.Config.PeerTLS, h.Config.ClusterSecretFile != "") {
		err := fmt.Errorf("peer URL %s is https, but neither --cluster-secret-file nor --peer-cert-file is set; set one of them, or change the URL to http", strings.Join(plan.PeerURLs, ","))
		return h.Config.ExplainMissingSecret(err)
	}

	for _, m := range plan.Members {
		for _, u := range h.CurrentURLs(m.PeerURLs) {
			switch isTLS := config.IsSecure(u); {
			case isTLS == secure:
			case secure:
				return fmt.Errorf("peer URL %s of %s is plaintext, but this member uses TLS for peer traffic (--cluster-secret-file or --peer-cert-file); change it to https, or start without TLS", u, m.Name)
			default:
				return fmt.Errorf("peer URL %s of %s is https, but this member uses plaintext for peer traffic; set --cluster-secret-file or --peer-cert-file and use https URLs, or change it to http", u, m.Name)
			}
		}
	}
	return nil
}
