package ledger

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// requestedBy returns the record of a client certificate that by requested.
func requestedBy(by, user, serial string, notAfter int64) *pb.Issued {
	return &pb.Issued{Serial: []byte(serial), Profile: "client", Subject: user, NotAfter: notAfter, Generation: 1, By: by}
}

// wantRejected applies a command that must be rejected with the given text.
func (f *fixture) wantRejected(cmd []byte, err error, words string) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := f.l.Apply(cmd); !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), words) {
		f.t.Errorf("%v, want %q", err, words)
	}
}

func TestQuota_countsValidCertificates(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	apps := []*pb.Quota{{Profile: "client", Names: "app-*", Max: 2}}
	recordCmd := func(serial string, now int64) ([]byte, error) {
		return RecordWithin([]*pb.Issued{requestedBy("ci", "app-1", serial, 9000)}, apps, 0, now)
	}

	f.apply(Record([]*pb.Issued{requestedBy("other", "app-1", "o", 9000), requestedBy("ci", "db", "d", 9000), requestedBy("ci", "app-2", "soon", 2000)}, 1000))
	f.apply(recordCmd("a", 1000))
	cmd, err := recordCmd("b", 1000)
	f.wantRejected(cmd, err, `"ci" had 2 client certificates for app-* issued that have not ended, and its right is for 2`)

	f.commit()
	if f.l.View().Record([]byte("b")) != nil {
		t.Fatal("what was refused is in the inventory")
	}

	f.apply(recordCmd("b", 2000)) // one has expired
	cmd, err = recordCmd("c", 2000)
	f.wantRejected(cmd, err, "its right is for 2")

	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a"), NotAfter: 9000}}, 2000))
	f.apply(recordCmd("c", 2000))
	f.commit()
}

// One of several quotas is enough.
func TestQuota_another(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	quotas := []*pb.Quota{{Profile: "client", Names: "app-*", Max: 1}, {Profile: "client", Names: "app-db", Max: 2}}
	f.apply(RecordWithin([]*pb.Issued{requestedBy("ci", "app-db", "a", 9000)}, quotas, 0, 1000))
	f.apply(RecordWithin([]*pb.Issued{requestedBy("ci", "app-db", "b", 9000)}, quotas, 0, 1000))
	cmd, err := RecordWithin([]*pb.Issued{requestedBy("ci", "app-db", "c", 9000)}, quotas, 0, 1000)
	f.wantRejected(cmd, err, "its right is for 1")
	f.commit()
}

func TestQuota_ofAll(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	for n := range 3 {
		f.apply(RecordWithin([]*pb.Issued{requestedBy("ci", "x", fmt.Sprint(n), 9000)}, nil, 3, 1000))
	}
	cmd, err := RecordWithin([]*pb.Issued{requestedBy("ci", "y", "more", 9000)}, nil, 3, 1000)
	f.wantRejected(cmd, err, `"ci" had 3 certificates issued that have not ended, and 3 are possible`)
	f.apply(RecordWithin([]*pb.Issued{requestedBy("other", "y", "more", 9000)}, nil, 3, 1000))
	f.commit()
}

func TestSeen_latestOfTheInventory(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	f.apply(Record([]*pb.Issued{requestedBy("ci", "x", "a", 9000)}, 1000))
	before := f.commit()

	f.apply(See([]*pb.Sighting{{Serial: []byte("a"), At: 1500}, {Serial: []byte("in none"), At: 1500}}))
	v := f.commit()
	if got := v.Record([]byte("a")).GetSeen(); got != 1500 || v.Record([]byte("in none")) != nil {
		t.Errorf("seen at %d, %v", got, v.Record([]byte("in none")))
	}
	if before.Record([]byte("a")).GetSeen() != 0 {
		t.Error("a frozen view changed")
	}

	if f.apply(See([]*pb.Sighting{{Serial: []byte("a"), At: 1400}})) {
		t.Error("an earlier time took the place of a later one")
	}

	cmd, err := See(make([]*pb.Sighting, MaxSightings+1))
	f.wantRejected(cmd, err, "1024 are possible")
}
