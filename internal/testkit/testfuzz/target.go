package testfuzz

import (
	"flag"
	"math/rand/v2"
	"reflect"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var scale = flag.Int("fuzzscale", 1, "multiplies the number of seeded mutations of each fuzz target")

const (
	defaultMaxAlloc = 16 << 20
	allocPerByte    = 1000
)

// F is a testing.F that records its seeds.
type F struct {
	*testing.F
	// MaxAlloc is how many bytes one input may allocate, besides 1,000 for each of its own bytes.
	// It is not checked with the race detector.
	MaxAlloc uint64

	mutations int
	seeds     [][]any
}

// New returns an F that runs a number of mutations, or a tenth of them with -short.
func New(f *testing.F, mutations int) *F {
	switch {
	case flag.Lookup("test.fuzz").Value.String() != "":
		mutations = 0
	case testing.Short():
		mutations /= 10
	}
	return &F{F: f, MaxAlloc: defaultMaxAlloc, mutations: mutations * *scale}
}

// Add adds a seed.
func (f *F) Add(args ...any) {
	f.seeds = append(f.seeds, args)
	f.F.Add(args...)
}

// Fuzz runs target on the seeds, and then on the mutations. Each is a subtest named seed#N. A mutation
// depends only on N and the seeds, so -run repeats it.
func (f *F) Fuzz(target any) {
	if len(f.seeds) == 0 {
		f.Fatal("the target has no seeds")
	}
	for i := range f.mutations {
		f.F.Add(f.seeds[i%len(f.seeds)]...) // mutated when it runs, which saves memory
	}

	fn := reflect.ValueOf(target)
	f.F.Fuzz(reflect.MakeFunc(fn.Type(), func(args []reflect.Value) []reflect.Value {
		t, _ := reflect.TypeAssert[*testing.T](args[0])
		_, number, _ := strings.Cut(t.Name(), "/seed#")
		if n, err := strconv.Atoi(number); err == nil && n >= len(f.seeds) {
			mutate(rand.New(rand.NewPCG(uint64(n), 0)), args[1:], f.seeds)
		}
		f.run(t, fn, args)
		return nil
	}).Interface())
}

// run calls the target, and logs the input if it fails or panics.
func (f *F) run(t *testing.T, target reflect.Value, args []reflect.Value) {
	returned := false
	limit := f.MaxAlloc
	defer func() {
		if t.Failed() || (!returned && !t.Skipped()) {
			for i, arg := range args[1:] {
				if isText(arg) {
					t.Logf("argument %d: %.4000q", i+1, arg)
				} else {
					t.Logf("argument %d: %v", i+1, arg)
				}
			}
		}
	}()

	for _, arg := range args[1:] {
		if isText(arg) {
			limit += allocPerByte * uint64(arg.Len())
		}
	}

	before := allocated()
	target.Call(args)
	returned = true
	if n := allocated() - before; n > limit && !raceDetector() {
		t.Errorf("allocated %d bytes; the limit is %d", n, limit)
	}
}

func isText(v reflect.Value) bool { return v.Kind() == reflect.String || v.Kind() == reflect.Slice }

// raceDetector reports whether the race detector runs. It makes sync.Pool drop items at random, so the same input
// allocates more, and a different amount each time.
var raceDetector = sync.OnceValue(testkit.Race)

// allocated returns how many bytes the process has allocated so far.
func allocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
