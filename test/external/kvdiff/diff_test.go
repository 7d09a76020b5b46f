package kvdiff

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// The size of the test: the number of requests for each seed. Hashes are compared at every readable
// revision, so the cost grows quadratically.
const (
	seeds           = 20
	requestsPerSeed = 150
)

// A storePair holds both stores, which receive the same requests.
type storePair struct {
	t        *testing.T
	etcd     *etcdStore
	conclave *conclaveStore
	lines    []goldenLine
}

func TestStores_same(t *testing.T) {
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { compareStores(t, seed) })
	}
}

func compareStores(t *testing.T, seed uint64) {
	dir := t.TempDir()
	etcdPath := filepath.Join(dir, "etcd")
	conclavePath := filepath.Join(dir, "conclave")
	checksummed := seed%2 == 1 && seed != goldenSeed
	if checksummed {
		if err := digest.NewFile(conclavePath); err != nil {
			t.Fatal(err)
		}
	}

	conclave, err := openConclave(conclavePath)
	if err != nil {
		t.Fatal(err)
	}
	p := &storePair{t: t, etcd: openEtcd(etcdPath), conclave: conclave}
	generator := &requestGenerator{rnd: rand.New(rand.NewPCG(seed, 7)), keys: 5 + int(seed)*3, rev: conclave.rev}

	for i := range requestsPerSeed {
		req := generator.write()
		p.write(req)
		if _, ok := req.(*pb.CompactionRequest); ok {
			p.compareHashes() // before the compaction has pruned much
		}

		if generator.rnd.IntN(4) == 0 { // the compaction's hash is computed only sometimes
			p.must(conclave.hash())
		}
		if generator.rnd.IntN(3) == 0 {
			p.compareResponses(generator.rangeRequest())
		}
		if i%25 == 10 {
			p.compareHashes()
		}

		if i%40 == 20 { // a restart, which may come in the middle of a compaction
			p.must(conclave.flush())
			p.must(conclave.load())
			p.must(p.etcd.close())
			p.etcd = openEtcd(etcdPath)
			p.lines = append(p.lines, goldenLine{Op: "restart", Revision: conclave.rev()})
			p.compareHashes()
		}
	}

	p.must(conclave.pruneAndFlush())
	p.compareHashes()
	rev := conclave.rev()
	hash, _ := p.compareHash(0)
	p.must(conclave.db.Close())
	p.must(p.etcd.close())

	compareFiles(t, etcdPath, conclavePath)
	if !checksummed { // etcd cannot read those
		checkCrossOpen(t, etcdPath, conclavePath, rev, hash)
	}
	if *goldenFile != "" && seed == goldenSeed {
		p.must(writeGolden(*goldenFile, p.lines))
	}
}

func (p *storePair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// write performs a request on both stores and remembers it for -golden.
func (p *storePair) write(req proto.Message) {
	p.t.Helper()
	p.compareResponses(req)
	rev := p.etcd.kv.Rev()
	if got := p.conclave.rev(); got != rev {
		p.t.Fatalf("revision %d after %v, etcd's %d", got, req, rev)
	}
	line, err := newGoldenLine(req, rev)
	p.must(err)
	p.lines = append(p.lines, line)
}

// compareResponses fails the test unless both stores return the same response.
func (p *storePair) compareResponses(req proto.Message) {
	p.t.Helper()
	want, wantErr := p.etcd.do(req)
	got, gotErr := p.conclave.do(req)
	if !errors.Is(gotErr, wantErr) || (gotErr != nil && wantErr == nil) {
		p.t.Fatalf("%v\nerror %v, etcd's %v", req, gotErr, wantErr)
	}
	if gotErr == nil && !proto.Equal(got, want) {
		p.t.Fatalf("%v\ngot    %v\netcd's %v", req, got, want)
	}
}

// compareHash compares the hashes at rev; 0 is the newest revision. There may be none.
func (p *storePair) compareHash(rev int64) (got kv.Hash, ok bool) {
	p.t.Helper()
	want, wantErr := p.etcd.hash(rev)
	got, err := p.conclave.kv.HashKV(rev)
	if !errors.Is(err, wantErr) || got != want {
		p.t.Fatalf("hash at %d: %+v, %v; etcd's %+v, %v", rev, got, err, want, wantErr)
	}
	return got, err == nil
}

// compareHashes compares the hash of every revision. etcd has hashes for the readable revisions and for the
// latest compactions.
func (p *storePair) compareHashes() {
	p.t.Helper()
	line := &p.lines[len(p.lines)-1]
	for rev := int64(1); rev <= p.conclave.rev(); rev++ {
		if h, ok := p.compareHash(rev); ok {
			line.add(h)
		}
	}
}

// checkCrossOpen opens each store's file with the other one.
func checkCrossOpen(t *testing.T, etcdPath, conclavePath string, rev int64, hash kv.Hash) {
	t.Helper()
	etcd := openEtcd(conclavePath)
	if got, err := etcd.hash(0); err != nil || got != hash || etcd.kv.Rev() != rev {
		t.Errorf("etcd reads revision %d and %+v, %v from conclave's file, want %d and %+v", etcd.kv.Rev(), got, err, rev, hash)
	}
	if err := etcd.close(); err != nil {
		t.Error(err)
	}

	conclave, err := openConclave(etcdPath)
	if err != nil {
		t.Fatal(err)
	}
	defer conclave.db.Close()
	if got, err := conclave.kv.HashKV(0); err != nil || got != hash || conclave.rev() != rev {
		t.Errorf("conclave reads revision %d and %+v, %v from etcd's file, want %d and %+v", conclave.rev(), got, err, rev, hash)
	}
	if err := conclave.db.View(conclave.kv.Check); err != nil {
		t.Error(err)
	}
}
