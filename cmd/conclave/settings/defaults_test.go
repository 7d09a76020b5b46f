package settings

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/host/config"
)

func TestRead_retentionFollowsTheName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		defaults  Defaults
		retention string
		want      time.Duration
	}{
		{OwnDefaults, "", time.Hour},
		{EtcdDefaults, "", 0},
		{EtcdDefaults, "2", 2 * time.Hour},
	} {
		s := Read(nil, []string{"ETCD_AUTO_COMPACTION_RETENTION=" + c.retention}, c.defaults)
		if keep, err := config.Compaction(s.Config); err != nil || keep.Period != c.want {
			t.Errorf("%+v: got %v, %v", c, keep, err)
		}
	}
}

func TestRead_conflictHidesSecrets(t *testing.T) {
	t.Parallel()
	_, err := New(nil, []string{"ETCD_DISCOVERY_TOKEN=hunter2", "CONCLAVE_DISCOVERY_TOKEN=hunter3"})
	if err == nil || strings.Contains(err.Error(), "hunter") {
		t.Errorf("got %v", err)
	}
}
