package pki

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/renewals"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Note leaves a file about a certificate in the data directory of a member. The member adds the
// certificate to the inventory: at once if it runs, otherwise at its next start. If there was a
// revocation or deletion of its user, or an eviction, that the directory did not know at the time
// of this call, the certificate enters the inventory as revoked. So call Note before anybody gets
// the certificate. replaces is the serial number of the certificate that it overwrites, or nil.
func Note(dataDir string, p certificate.Profile, cert *x509.Certificate, replaces []byte) error {
	m, known, err := loadGenerations(dataDir)
	if err != nil {
		return err
	}
	signer := (&keyring{known: known}).signerOf(cert)
	if signer == nil {
		return certificate.ForeignError(cert, m.GetGeneration().GetTrustDomain())
	}
	b, err := proto.Marshal(record(cert, p, signer.generation, bySecret))
	if err != nil {
		return err
	}

	// The replaced certificate and the generation are in the name, where members of every version look for them.
	serials := cert.SerialNumber.Text(16)
	if len(replaces) > 0 {
		serials += "_" + hex.EncodeToString(replaces)
	}
	name := fmt.Sprintf("%s%s.%d", mirrorNote, serials, knownGeneration(dataDir))

	// The member must be able to read the note of another user's command. Nothing in it is secret.
	return durable.WriteChecked(mirrorPath(dataDir, name), b, 0o644)
}

// knownGeneration returns the revocation generation that a data directory knows. Without a readable
// file that is 0, which is older than every revocation.
func knownGeneration(dataDir string) uint64 {
	b, _ := durable.ReadChecked(mirrorPath(dataDir, mirrorRevoked))
	return parseGenerationNumber(strings.TrimSpace(string(b)))
}

func parseGenerationNumber(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// saveRevocations writes what offline commands need to know of the revocations.
func saveRevocations(dataDir string, view *ledger.View, saver *renewals.Saver) error {
	if err := saver.Save(mirrorPath(dataDir, mirrorRenewals), view); err != nil {
		return err
	}
	return saveGeneration(dataDir, view.RevocationGeneration())
}

// saveGeneration writes the revocation generation to a data directory, if it differs.
func saveGeneration(dataDir string, generation uint64) error {
	if knownGeneration(dataDir) == generation {
		return nil
	}
	return durable.WriteChecked(mirrorPath(dataDir, mirrorRevoked), fmt.Appendf(nil, "%d\n", generation), 0o600)
}

// mirrorFiles returns the paths of the files in <data-dir>/pki whose names have one of the prefixes.
func mirrorFiles(dataDir string, prefixes ...string) (paths []string) {
	entries, _ := os.ReadDir(filepath.Join(dataDir, mirrorDir)) // there is none before the cluster has CAs
	for _, e := range entries {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(e.Name(), prefix) }) {
			paths = append(paths, mirrorPath(dataDir, e.Name()))
		}
	}
	return paths
}

func removeAll(paths []string) error {
	for _, path := range paths {
		if err := durable.RemoveChecked(path); err != nil {
			return err
		}
	}
	return nil
}

// copyNotes copies the notes and the revocations to a data directory that continues the
// history of another one.
func copyNotes(from, to string) error {
	for _, path := range append(mirrorFiles(from, mirrorNote), mirrorFiles(from, mirrorRenewals)...) {
		b, err := durable.ReadChecked(path)
		if err == nil {
			err = durable.WriteChecked(mirrorPath(to, filepath.Base(path)), b, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return saveGeneration(to, knownGeneration(from))
}

// maxNotes is how many notes are proposed at a time.
const maxNotes = 64

// recordNotes adds the certificates to the inventory that Note has left in this member's directory.
func (r *Renewer) recordNotes(ctx context.Context, c Cluster) error {
	paths := mirrorFiles(r.o.DataDir, mirrorNote)
	if len(paths) == 0 || r.o.ReadOnly {
		return nil
	}

	paths = paths[:min(len(paths), maxNotes)]
	list, err := r.readNotes(c, paths)
	if err == nil {
		err = r.proposeRecords(ctx, c, list)
	}
	if errors.Is(err, ledger.ErrRejected) {
		r.o.Log.Warn().Err(err).Msg("certificates issued offline on this host could not be recorded in the inventory")
	} else if err != nil {
		return fmt.Errorf("enter certificates into the inventory: %w", err)
	}

	for _, i := range list {
		if c.Ledger().Status(i.GetSerial(), i.GetSubject()) != ledger.Valid {
			r.o.Log.Warn().Str("subject", i.GetSubject()).Str("serial", certificate.SerialText(i.GetSerial())).
				Msg("rejected a certificate that was issued offline: at that time this data directory did not know of a revocation, user deletion or eviction")
		}
	}
	return removeAll(paths)
}

// readNotes returns the records of notes, with their origins.
func (r *Renewer) readNotes(c Cluster, paths []string) (list []*pb.Issued, err error) {
	host := r.ownHost()
	for _, path := range paths {
		b, err := durable.ReadChecked(path)
		if errors.Is(err, fs.ErrNotExist) { // a concurrent call has removed it
			continue
		}
		if err != nil && !errors.Is(err, durable.ErrDamaged) {
			return nil, err
		}
		i := new(pb.Issued)
		if err != nil || (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, i) != nil {
			r.o.Log.Warn().Str("file", path).Msg("removing an invalid record of a certificate issued offline")
			continue
		}

		serials, generation, _ := strings.Cut(filepath.Base(path), ".") // earlier versions wrote no generation
		i.Origin = &pb.Origin{Host: host, Offline: true, KnownGeneration: parseGenerationNumber(generation)}

		_, replaced, _ := strings.Cut(serials, "_")
		if serial, err := hex.DecodeString(replaced); err == nil {
			i.Replaces = c.Ledger().Record(serial).GetSerial()
		}
		list = append(list, i)
	}
	return list, nil
}

func (r *Renewer) proposeRecords(ctx context.Context, c Cluster, list []*pb.Issued) error {
	cmd, err := ledger.Record(list, r.notesTime(c.Ledger()))
	if err != nil {
		return err
	}
	return propose(ctx, c, cmd)
}

// notesTime returns the time for a command that records notes. While the clock may be wrong, that is a time at which
// no record had expired. It cannot be 0, because it also dates the revocation of a note that comes too late.
func (r *Renewer) notesTime(view *ledger.View) int64 {
	now := r.o.Now()
	at := now.Unix()
	if r.clock.settled(now) {
		return at
	}

	for _, i := range view.Issued() {
		at = min(at, i.GetNotAfter())
	}
	for _, revoked := range view.Revoked() {
		at = min(at, revoked.GetNotAfter())
	}
	for _, token := range view.Tokens() {
		at = min(at, token.GetNotAfter())
	}
	return max(at, 1)
}
