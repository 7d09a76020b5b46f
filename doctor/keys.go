package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/health"
)

// Keys compares the keys of a host with the CAs in its data directory.
type Keys struct {
	// SecretFile and RecoveryKeyFile are the configured paths, empty for none.
	SecretFile, RecoveryKeyFile string
	// HostKeyFile is the path of the host key. Its default depends on SecretFile.
	HostKeyFile string
	// BuiltIn is set if the member uses the built-in CA, and HasCAs if its data directory has the CAs. The fields
	// below are valid only then.
	BuiltIn, HasCAs bool
	// ClusterHasSecret is set if the cluster accepts a secret, and Revived if that secret had once been replaced.
	ClusterHasSecret, Revived bool
	// SecretCurrent is set if SecretFile has that secret, and SecretReplaced if it is known to have an earlier one.
	SecretCurrent, SecretReplaced bool
	// Opens is set if any of the host's keys decrypts the keys of the CAs, and HostKeyOpens if its host key does.
	Opens, HostKeyOpens bool
}

// secret finds a secret file that would be useless on the day of a recovery, and a member that
// cannot renew its certificates.
func secret(ctx context.Context, h Host) (f Finding) {
	k, err := h.Keys()
	switch {
	case err != nil:
		return Finding{Unknown: err.Error()}
	case !k.BuiltIn:
		return Finding{Note: `the built-in CA is not used; to adopt it with --adopt-ca, see "Secure a running cluster"`}
	case !k.HasCAs:
		return Finding{Skipped: "the data directory has no CAs yet"}
	}

	// The data directory of a stopped member may be older than its secret file.
	serves := slices.ContainsFunc(h.Answers(ctx), func(a Answer) bool { return a.Own && a.State == Serves })
	switch stale := k.SecretReplaced || serves; {
	case k.SecretFile == "":
		f.Note = "no secret file on this host"
	case k.SecretCurrent:
		f.Note = k.SecretFile + " is current"
	case !stale:
		f.Unknown = fmt.Sprintf("%s does not match the secret recorded in the data directory, and may be newer: run conclave doctor again when the member is serving", k.SecretFile)
	case k.ClusterHasSecret:
		f.Add(health.SecretStale.New(health.Args{"path": k.SecretFile}))
	default:
		f.Add(health.SecretForgotten.New(health.Args{"path": k.SecretFile, "key": k.HostKeyFile}))
	}

	if k.Revived {
		f.Add(health.SecretRevived.New(nil))
	}
	if !k.Opens && f.Unknown == "" {
		f.Add(health.CAKeysLocked.New(nil))
	}
	if k.RecoveryKeyFile != "" && k.HostKeyOpens {
		f.Add(health.RecoveryKeyUnneeded.New(health.Args{"path": k.RecoveryKeyFile}))
	}
	return f
}

// evictedCAs finds CAs that are still valid although an evicted host has their keys.
func evictedCAs(all []Member) (f Finding) {
	var report *Member
	for i, m := range all {
		if m.Raft.GetCas() != nil && (report == nil || m.Raft.GetAppliedIndex() > report.Raft.GetAppliedIndex()) {
			report = &all[i]
		}
	}
	if report == nil {
		return Finding{Skipped: "the members run a version that does not report its CAs"}
	}
	if n := report.Raft.GetCas().GetEvictedGeneration(); n != 0 {
		f.Add(health.CAEvicted.New(health.Args{"generation": n}))
	}
	return f
}
