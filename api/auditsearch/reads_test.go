package auditsearch

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/audit"
)

func TestReads_currentLevel(t *testing.T) {
	key := span{Key: []byte("k")}
	for _, c := range []struct {
		level audit.Level
		query query
		want  string
	}{
		{audit.All, query{Keys: key}, ""},
		{audit.Writes, query{Keys: key}, gapReads},
		{audit.Writes, query{User: "bob"}, gapReads},
		{audit.Writes, query{Method: "KV/"}, gapReads},
		{audit.Writes, query{Method: "KV/Txn"}, gapReads},
		{audit.Writes, query{Method: "Snapshot"}, gapReads},
		{audit.Writes, query{Method: "KV/Put", Keys: key}, ""},
		{audit.Writes, query{Method: "Auth/Authenticate"}, ""},
		{audit.Writes, query{Keys: key, Kinds: Kinds}, ""},
		{audit.Writes, query{Keys: key, Decision: audit.RefusedRight}, ""},
		{audit.Writes, query{Keys: key, Until: 1}, ""},
		{audit.Writes, query{}, ""},
	} {
		log, err := audit.Open(audit.Options{Output: filepath.Join(t.TempDir(), "audit.log"), Level: c.level, Log: zerolog.Nop()})
		check(t, err)

		c.query.Limit = 10
		src := source{ID: 1}
		New(Options{Self: 1, Log: log, Peers: startingPeers{}}).fetchPage(t.Context(), c.query, &src)
		if got := reasons(src.At); got != c.want {
			t.Errorf("%+v: gaps %q", c, got)
		}
		check(t, log.Close(t.Context()))
	}
}

func TestReads_earlierLevel(t *testing.T) {
	const (
		all    = `"event":"start","level":"all"`
		writes = `"event":"start","level":"writes"`
		stop   = `"event":"stop"`
		put    = `"rpc":"/etcdserverpb.KV/Put","decision":"allowed"`
		get    = `"rpc":"/etcdserverpb.KV/Range","decision":"allowed"`
		torn   = `"rp`
	)
	for name, c := range map[string]struct {
		lines []string
		since int64 // hour
		want  string
	}{
		"always logged":       {lines: []string{all, put, stop, all}},
		"raised":              {lines: []string{writes, put, stop, all}, since: 3, want: gapReads},
		"raised earlier":      {lines: []string{writes, put, stop, all, put}, since: 5},
		"lost start":          {lines: []string{torn, put, stop, all}, since: 3, want: gapMissing},
		"lost start and read": {lines: []string{torn, get, stop, all}, since: 3},
	} {
		s := scanner{
			query: query{User: "bob", Since: c.since * 3600, Limit: 10}, forReads: true,
			pos: position{Seq: uint64(len(c.lines) + 1), Time: time.Now()},
		}
		s.readFiles([]string{hourlyLog(t, c.lines)})
		if got := reasons(s.pos); got != c.want {
			t.Errorf("%s: gaps %q, want %q", name, got, c.want)
		}
	}
}
