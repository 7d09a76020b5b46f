package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Host is the host on which the doctor runs, as described by its server's settings. Its methods
// are safe for concurrent use. They look once, and change nothing. An error is one line that
// ends with what to do.
type Host interface {
	// Settings returns why a start would refuse the settings themselves.
	Settings() error
	// Peers are the members that the data directory or the source of peers names.
	Peers(context.Context) (Peers, error)
	// Membership compares this member with the running cluster, and returns which of its
	// members this is; "" if no cluster answers.
	Membership(context.Context) (string, error)
	// Directory returns why the data directory is unusable, or belongs to another member.
	Directory(context.Context) error
	// Schemes returns which URLs have schemes that do not fit together.
	Schemes(context.Context) error
	// Ports returns the addresses on which a start could not listen.
	Ports(context.Context) []error
	// Hosts returns the host names of members that do not resolve.
	Hosts(context.Context) []error
	// Files returns the certificates in files on this host.
	Files() []File
	// Spaces returns the file systems to which the member writes.
	Spaces() []Space
	// Answers returns what answers at the peer URLs of all members.
	Answers(context.Context) []Answer
	// Unasked returns why the peers could not be asked for their Answers, nil if they were.
	Unasked() error
	// Keys compares the keys of this host with the built-in CAs.
	Keys() (Keys, error)
	// InheritedVariables names the variables for S3 backups that the command of --discovery-exec inherits. If
	// there are any, it runs the command, and returns an error unless that lists hosts.
	InheritedVariables(context.Context) ([]string, error)

	Takeover
}

// Peers are the members as far as this host knows them.
type Peers struct {
	bootstrap.Plan
	// Formed: this member was part of its cluster before.
	Formed bool
	// Emptied: the data directory is empty, but the host remembers that it was a member.
	Emptied bool
	// Joins: the data directory is empty, and the settings say that the cluster exists.
	Joins bool
	// Missing describes peers that do not exist yet, which is not a failure. It is empty if there are none.
	Missing string
}

// File is a certificate in a file, or why there is none.
type File struct {
	Flag, Path string
	Err        error
	Found      []certificate.Description
	// Authorities: the file has the trusted CAs.
	Authorities bool
	// Lacks are names that others dial and that are not in the certificate.
	Lacks []string
}

// effective returns the certificate that determines validity: the first one or, in a CA bundle, the one that
// expires last.
func (f File) effective() []certificate.Description {
	if len(f.Found) == 0 {
		return nil
	}
	if !f.Authorities {
		return f.Found[:1]
	}
	return []certificate.Description{slices.MaxFunc(f.Found, func(a, b certificate.Description) int { return a.NotAfter.Compare(b.NotAfter) })}
}

// Space is a file system.
type Space struct {
	Flag, Path string
	Free       int64 // bytes
	Inodes     durable.Inodes
	Err        error
}

// State is the state of a member, from its answer at a peer URL.
type State int

// The states.
const (
	Serves   State = iota // it is part of a running cluster
	Waits                 // it is starting
	Refuses               // it answers, and refuses this host
	Closed                // nothing listens there
	Silent                // there is no route to it
	Hangs                 // it accepts connections, but does not answer
	Scheme                // it uses plaintext where TLS is expected, or the reverse
	Distrust              // the TLS handshake failed
	Nowhere               // its host has no address
)

// Answer is the answer at one peer URL.
type Answer struct {
	Name, URL string
	Own       bool // it is this member's
	State     State
	Err       error
	// Skew is how far the other clock is ahead, to the second. Known reports whether the other
	// side sent its time.
	Skew  time.Duration
	Known bool
	// Begins and Ends are the validity of the certificate that it presented; zero for none.
	Begins, Ends time.Time
	// Overdue: at most a third of the certificate's validity is left, and it was not renewed.
	Overdue bool
	// Member is the member's report about itself, nil if there is none.
	Member *Member
	// NeverStarted: the running cluster lists the member without a name, which it publishes at its first start.
	NeverStarted bool
	// NoReport is why a serving member sent none, unless it runs etcd.
	NoReport string
}

// args describes the peer for a condition.
func (a Answer) args() health.Args {
	return health.Args{"member": a.Name, "url": a.URL, "hostname": dnsName(a.URL), "error": a.Err, "time": timestamp(a.Ends)}
}

func settings(_ context.Context, h Host) Finding {
	if h.TakesOver() {
		return findingFromErrors(health.SettingsInvalid, h.InvalidSettings())
	}
	return findingFromError(health.SettingsInvalid, h.Settings(), "")
}

// findingFromError returns the finding for an error of the host. kind applies unless the error is a condition itself.
func findingFromError(kind health.Kind, err error, note string) Finding {
	if err != nil {
		return findingFromErrors(kind, []error{err})
	}
	return Finding{Note: note}
}

func findingFromErrors(kind health.Kind, errs []error) (f Finding) {
	for _, err := range errs {
		f.Add(kind.From(err))
	}
	return f
}

func peers(ctx context.Context, h Host) Finding {
	known, err := h.Peers(ctx)
	return findingFromError(health.PeersUnknown, err, cmp.Or(known.Missing, known.String()))
}

func directory(ctx context.Context, h Host) Finding {
	return findingFromError(health.DirectoryUnusable, h.Directory(ctx), "")
}

func schemes(ctx context.Context, h Host) Finding {
	return findingFromError(health.SchemesMixed, h.Schemes(ctx), "")
}

func ports(ctx context.Context, h Host) Finding {
	return findingFromErrors(health.PortUnavailable, h.Ports(ctx))
}

func hostNames(ctx context.Context, h Host) Finding {
	return findingFromErrors(health.NameUnresolved, h.Hosts(ctx))
}

// membership compares this member with the running cluster.
func membership(ctx context.Context, h Host) Finding {
	member, err := h.Membership(ctx)
	switch {
	case err != nil || member != "":
		return findingFromError(health.MembershipMismatch, err, member)
	case slices.ContainsFunc(h.Answers(ctx), serves):
		return Finding{Unknown: "not compared with the running cluster (see the other checks)"}
	}
	return noResponseFinding(ctx, h, "no member is serving")
}

// unreachableMembers finds the members that do not answer. Before there is a cluster, members that
// were not started yet are not a fault.
func unreachableMembers(ctx context.Context, h Host) (f Finding) {
	known, _ := h.Peers(ctx) // withAnswers has checked the error
	answers := h.Answers(ctx)
	formed := known.Formed
	running := 0
	for _, a := range answers {
		formed = formed || a.State == Serves
		if a.State == Serves || a.State == Waits {
			running++
		}
	}

	refusals := map[string][]Answer{} // by error text
	for _, a := range answers {
		if a.NoReport != "" {
			f.Unknown = fmt.Sprintf("%s (%s) is serving but sent no report: %s", a.Name, a.URL, a.NoReport)
		}
		switch a.State {
		case Closed:
			switch {
			case !formed || a.Own:
			case h.TakesOver():
				f.Add(health.EtcdPeerStopped.New(a.args()))
			case a.NeverStarted:
				f.Add(health.PeerNeverStarted.New(a.args()))
			default:
				f.Add(health.PeerStopped.New(a.args()))
			}
		case Silent:
			f.Add(health.PeerUnreachable.New(a.args()))
		case Hangs:
			f.Add(health.PeerSilent.New(a.args()))
		case Refuses:
			refusals[a.Err.Error()] = append(refusals[a.Err.Error()], a)
		case Serves, Waits, Scheme, Distrust, Nowhere: // other checks report these
		}
	}

	for _, text := range slices.Sorted(maps.Keys(refusals)) {
		f.Add(rejection(refusals[text]))
	}

	if len(answers) > 0 {
		f.Note = fmt.Sprintf("%d of %d members are running", running, len(answers))
	}
	if !formed && 0 < running && running < len(answers) {
		f.Note += "; the cluster has not formed yet, so start the others"
	}
	return f
}

// rejection combines the answers of members that refuse this host for the same reason.
func rejection(answers []Answer) health.Condition {
	var names []string
	for _, a := range answers {
		names = append(names, a.Name)
	}
	return health.HostRejected.From(fmt.Errorf("this host is rejected by %s: %w", strings.Join(names, ", "), answers[0].Err))
}

// service finds a cluster that has run before, and of which no member serves now.
func service(ctx context.Context, h Host) (f Finding) {
	known, _ := h.Peers(ctx) // withAnswers has checked the error
	answers := h.Answers(ctx)

	switch {
	case slices.ContainsFunc(answers, serves):
	case h.TakesOver():
		f.Skipped = "no etcd member is serving"
	case !known.exists():
		f.Skipped = "no member is serving, and this host has no record that the cluster has formed"
	case slices.ContainsFunc(answers, func(a Answer) bool { return a.State == Refuses || a.State == Distrust || a.State == Scheme }):
		f.Unknown = "no member that accepts this host is serving (see the checks members and shown-certificates)"
	case known.Emptied:
		f.Add(health.HostEmptied.New(nil))
	case len(answers) > 1 || known.Joins:
		f.Add(health.NoMemberServing.New(nil))
	default:
		f.Add(health.OnlyMemberDown.New(nil))
	}
	return f
}

// peerCertificates checks the certificates that other members present, and whether they use TLS at all.
func peerCertificates(ctx context.Context, h Host) (f Finding) {
	var unseen []string
	answers := h.Answers(ctx)
	for _, a := range answers {
		noResponse := slices.Contains([]State{Silent, Hangs, Nowhere}, a.State) || (a.State == Closed && !a.Own)
		switch {
		case strings.HasPrefix(a.URL, "https") && noResponse:
			unseen = append(unseen, a.Name)
		case a.State == Scheme && strings.HasPrefix(a.URL, "https"):
			f.Add(health.PeerPlaintext.New(a.args()))
		case a.State == Scheme:
			f.Add(health.PeerTLS.New(a.args()))
		case a.State == Distrust:
			f.Add(handshakeCondition(a))
		case expiresSoon(a.Begins, a.Ends):
			f.Add(health.PeerCertificateExpiring.New(a.args()))
		case a.Overdue:
			f.Add(health.PeerCertificateOverdue.New(a.args()))
		}
	}

	if len(unseen) == 0 {
		return f
	}
	missing := noResponseFinding(ctx, h, "no certificate received from "+strings.Join(unseen, ", "))
	f.Unknown = missing.Unknown
	f.Skipped = missing.Skipped
	return f
}

// expiresSoon reports whether a certificate should have been renewed: it expires within three days or, if it is
// short-lived, is in the last tenth of its lifetime. The built-in CA renews in the last third.
func expiresSoon(notBefore, notAfter time.Time) bool {
	return !notAfter.IsZero() && time.Until(notAfter) < min(3*24*time.Hour, notAfter.Sub(notBefore)/10)
}

// handshakeCondition returns the condition of a peer with which the TLS handshake failed.
func handshakeCondition(a Answer) health.Condition {
	switch {
	case errors.Is(a.Err, certificate.ErrForeign): // it has its own remedy
		return health.PeerUntrusted.From(fmt.Errorf("%s (%s): %w", a.Name, a.URL, a.Err))
	case errors.Is(a.Err, certificate.ErrClock):
		return health.PeerCertificateDates.New(a.args())
	case errors.Is(a.Err, certificate.ErrWrongHolder):
		return health.PeerCertificateName.New(a.args())
	}
	return health.PeerUntrusted.New(a.args())
}

func files(_ context.Context, h Host) (f Finding) {
	for _, file := range h.Files() {
		if file.Err != nil {
			f.Add(health.CertificateFileInvalid.From(file.Err))
		}

		argsWithTime := func(t time.Time) health.Args {
			return health.Args{"flag": file.Flag, "path": file.Path, "time": t.Format(time.RFC3339)}
		}
		for _, d := range file.effective() {
			switch {
			case time.Until(d.NotBefore) > 0:
				f.Add(health.CertificateFileEarly.New(argsWithTime(d.NotBefore)))
			case time.Until(d.NotAfter) < 0 && file.Authorities:
				f.Add(expiredCA(file, d))
			case time.Until(d.NotAfter) < 0:
				f.Add(health.CertificateFileExpired.New(argsWithTime(d.NotAfter)))
			case expiresSoon(d.NotBefore, d.NotAfter):
				f.Add(health.CertificateFileExpiring.New(argsWithTime(d.NotAfter)))
			case d.Overdue:
				f.Add(health.CertificateFileOverdue.New(argsWithTime(d.NotAfter)))
			}
		}
		if len(file.Lacks) > 0 {
			f.Add(health.CertificateFileNames.New(health.Args{
				"flag":  file.Flag,
				"path":  file.Path,
				"names": strings.Join(file.Lacks, ", "),
			}))
		}
	}
	return f
}

// expiredCA describes a file of trusted CAs that have all expired. ca was the last.
func expiredCA(file File, ca certificate.Description) health.Condition {
	text := fmt.Sprintf("--%s %s: CA %q expired at %s", file.Flag, file.Path, ca.Subject, ca.NotAfter.Format(time.RFC3339))
	c := health.CertificateFileExpired.Text(text)
	c.Remedies = append(c.Remedies, health.ReplaceOwnCA)
	return c
}

// maxClockSkew is how far clocks may differ. Answers have the time in whole seconds.
const maxClockSkew = 2 * time.Second

// clock compares this host's clock with those of the other members. If most of them differ from it, it is the one
// that is wrong.
func clock(ctx context.Context, h Host) (f Finding) {
	var skewed []string
	reported := 0
	for _, a := range h.Answers(ctx) {
		if a.Own || !a.Known {
			continue
		}
		reported++
		if a.Skew.Abs() > maxClockSkew {
			skewed = append(skewed, fmt.Sprintf("%s (%s)", a.Name, a.Skew.Round(time.Second)))
		}
	}

	switch {
	case !slices.ContainsFunc(h.Answers(ctx), func(a Answer) bool { return !a.Own }):
		return Finding{Skipped: "there is no other member to compare with"}
	case reported == 0:
		return noResponseFinding(ctx, h, "no other member reported its time")
	case len(skewed) > reported/2 && reported > 1:
		f.Add(health.HostClock.New(health.Args{"offsets": strings.Join(skewed, ", ")}))
	case len(skewed) > 0:
		f.Add(health.ClocksDiffer.New(health.Args{"members": strings.Join(skewed, ", ")}))
	}
	return f
}

// minFreeBytes is how much free space a member needs to accept writes; see raftstore.
const minFreeBytes = 128 << 20

func space(_ context.Context, h Host) (f Finding) {
	for _, s := range h.Spaces() {
		inodes := health.Args{"flag": "--" + s.Flag, "free": s.Inodes.Free, "total": s.Inodes.Total}
		switch {
		case errors.Is(s.Err, syscall.EROFS), errors.Is(s.Err, syscall.EIO): // another directory would lack the member's data
			f.Add(health.DirectoryInaccessible.Text(fmt.Sprintf("--%s %s: %v; if the kernel log shows disk errors, stop the member, "+
				"unmount the file system and repair it with fsck; then mount it read-write", s.Flag, s.Path, s.Err)))
		case s.Err != nil:
			f.Add(health.DirectoryInaccessible.New(health.Args{"flag": s.Flag, "path": s.Path, "error": s.Err}))
		case s.Free < minFreeBytes:
			f.Add(health.HostDiskLow.New(health.Args{
				"flag":     s.Flag,
				"path":     s.Path,
				"free":     sizeText(s.Free),
				"required": sizeText(minFreeBytes),
			}))
		case s.Inodes.Exhausted():
			f.Add(health.InodesExhausted.New(inodes))
		case s.Inodes.Low():
			f.Add(health.InodesLow.New(inodes))
		default:
			f.Note = sizeText(s.Free) + " free"
		}
	}
	return f
}

// HostOf returns the host of a URL, or "" for a socket file or an invalid URL.
func HostOf(text string) string {
	u, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(u.Scheme, "http") {
		return ""
	}
	return u.Hostname()
}
