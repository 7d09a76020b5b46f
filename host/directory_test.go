package host

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestCheckDirectory(t *testing.T) {
	const never = DoubtName + 1
	type records map[string]string // the directory of each name

	for name, c := range map[string]struct {
		members   []string
		records   records
		discovery bool  // provides the name
		refusedAt Doubt // and above
	}{
		"new host":                    {refusedAt: never},
		"lost disk":                   {records: records{"m1": "data"}, refusedAt: never},
		"replaced disk":               {records: records{"m1": "gone"}, refusedAt: never},
		"parent":                      {members: []string{"data/default"}, refusedAt: DoubtEmpty},
		"set aside":                   {members: []string{"data/before-reset-1", "data/before-recover-a", "data/recover.part"}, refusedAt: never},
		"a copy inside":               {members: []string{"data", "data/copy"}, refusedAt: never},
		"recorded elsewhere":          {members: []string{"other"}, records: records{"m1": "other"}, refusedAt: DoubtEmpty},
		"recorded by a link":          {members: []string{"data"}, records: records{"m1": "link"}, refusedAt: never},
		"outdated copy":               {members: []string{"data", "other"}, records: records{"m1": "other"}, refusedAt: DoubtDirectory},
		"another name":                {members: []string{"other"}, records: records{"m2": "other"}, refusedAt: DoubtName},
		"another name, outdated copy": {members: []string{"data", "other"}, records: records{"m2": "other"}, refusedAt: DoubtName},
		"two members":                 {members: []string{"data", "other"}, records: records{"m1": "data", "m2": "other"}, refusedAt: never},
		"unknown name":                {members: []string{"other"}, records: records{"m2": "other"}, discovery: true, refusedAt: DoubtEmpty},
		"unknown name, lost disk":     {members: []string{"other"}, records: records{"m1": "data", "m2": "other"}, discovery: true, refusedAt: DoubtName},
	} {
		root := t.TempDir()
		testkit.Must(t, os.Symlink("data", filepath.Join(root, "link")))
		testkit.Must(t, os.Mkdir(filepath.Join(root, membershipDir), 0o700))
		for _, dir := range c.members {
			testkit.Must(t, os.MkdirAll(filepath.Join(root, dir, "member"), 0o700))
			testkit.Must(t, datadir.At(filepath.Join(root, dir), "").Save(datadir.Identity{Started: true}))
		}
		for member, dir := range c.records {
			raw, err := json.Marshal(start.Record{DataDir: filepath.Join(root, dir)})
			testkit.Must(t, err)
			testkit.Must(t, os.WriteFile(filepath.Join(root, membershipDir, member+".json"), raw, 0o600))
		}

		cfg := config.NewConfig()
		cfg.DataDir = filepath.Join(root, "data")
		cfg.HostKeyFile = filepath.Join(root, "host.key")
		if c.discovery {
			cfg.DiscoverySRV = "example.com"
		} else {
			cfg.Name = "m1"
		}
		h, err := Describe(cfg, zerolog.Nop())
		testkit.Must(t, err)

		for doubt := range never {
			if err := h.CheckDirectory(doubt); problem.Is(err, wrongDirectory) != (doubt >= c.refusedAt) {
				t.Errorf("%s, doubt %d: %v", name, doubt, err)
			}
		}
	}
}
