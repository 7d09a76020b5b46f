package ledger

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestQuota_ignoresRetiredCAs(t *testing.T) {
	apps := func(limit uint32) []*pb.Quota { return []*pb.Quota{{Profile: "client", Names: "app-*", Max: limit}} }
	for name, c := range map[string]struct {
		quotas []*pb.Quota
		limit  uint32
		want   string // of the third certificate
	}{
		"right":         {quotas: apps(2), want: "2 client certificates for app-* that are still valid, and its quota is 2"},
		"user":          {limit: 2, want: "2 certificates that are still valid, and the limit is 2"},
		"highest quota": {quotas: apps(math.MaxUint32), limit: 2, want: "the limit is 2"},
	} {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			f.apply(Create(generation(1, "g")))
			f.apply(Record([]*pb.Issued{
				requestedBy("ci", "app-1", "old 1", 9000), requestedBy("ci", "app-1", "old 2", 9000),
				// These make no room in the quota.
				requestedBy("ci", "db", "uncovered", 9000), requestedBy("other", "app-1", "other's", 9000),
				requestedBy("ci", "app-1", "expired", 1500), requestedBy("ci", "app-1", "revoked", 9000),
			}, 1000))
			f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("revoked"), NotAfter: 9000}}, 1000))

			issue := func(serial string) error {
				i := requestedBy("ci", "app-1", serial, 9000)
				i.Generation = 2
				cmd, err := RecordWithin([]*pb.Issued{i}, c.quotas, c.limit, 2000)
				if err == nil {
					_, err = f.l.Apply(cmd)
				}
				return err
			}

			f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(1), Admission: &pb.Admission{Ca: []byte("ca")}, Generation: nextGeneration(2)}, 1000))
			if err := issue("early"); !errors.Is(err, ErrRejected) {
				t.Fatalf("before the retirement: %v", err)
			}

			f.apply(Change(&pb.ChangeTrust{Vault: vaultOf(2), Retire: 1}, 1000))
			f.l.SetLevel(feature.RetiredQuotas - 1)
			if err := issue("at the previous level"); !errors.Is(err, ErrRejected) {
				t.Fatalf("an old entry has another effect than before: %v", err)
			}

			f.l.SetLevel(feature.RetiredQuotas)
			if err := errors.Join(issue("a"), issue("b")); err != nil {
				t.Fatal(err)
			}
			err := issue("c")
			if fixed, ok := errors.AsType[*problem.Fixed](err); !ok || !strings.Contains(fixed.Message, c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}
