package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The figures would be too good if a part of the configuration had no effect.
func TestRecommended_authorizesAuditsAndBacksUp(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	o, err := parseOptions("run", defaults{systems: conclaveSystem, rounds: 1, duration: time.Second, more: recommendedFlag},
		[]string{"-recommended", "-dir=" + t.TempDir(), "-keys=100", "-conns=2"})
	if err != nil {
		t.Fatal(err)
	}
	o.members = 1

	err = withFilled(t.Context(), o, func(ctx context.Context, b *bench) error {
		k := b.clusters[0]
		m := k.members[0]
		if _, err := pb.NewKVClient(m.conn).Put(ctx, &pb.PutRequest{Key: []byte("other")}); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("a put outside the role's prefix returned %v", err)
		}

		if _, err := resumeWatches(ctx, b, k, 0); err != nil {
			return err
		}

		testkit.Until(t, "the audit log has the user's puts", func() bool {
			records, _ := os.ReadFile(m.data + ".audit")
			return bytes.Count(records, []byte(`"user":"writer","proof":"certificate"`)) > resumedWatches
		})
		testkit.Until(t, "the backups have a segment", func() bool {
			segments, _ := filepath.Glob(filepath.Join(k.dir, "backups", "*.seg"))
			return len(segments) > 0
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
