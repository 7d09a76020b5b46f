package testfuzz

import (
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
)

var planted = flag.String("planted", "", "the bug of FuzzPlanted")

var sink []byte

// FuzzPlanted has bugs that only a mutation reaches.
func FuzzPlanted(tf *testing.F) {
	f := New(tf, 300)
	f.Add([]byte("seed"))
	f.Fuzz(func(t *testing.T, b []byte) {
		switch {
		case len(b) != 2:
		case *planted == "error":
			t.Error("wrong result")
		case *planted == "panic":
			panic("crash")
		case *planted == "allocation":
			sink = make([]byte, 2*defaultMaxAlloc)
		}
	})
}

func TestFuzz_findsPlantedBugs(t *testing.T) {
	for bug, want := range map[string]string{"error": "wrong result", "panic": "crash", "allocation": "the limit is"} {
		if bug == "allocation" && raceDetector() {
			continue
		}
		out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^FuzzPlanted$", "-test.failfast", "-planted="+bug).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) || !strings.Contains(string(out), `argument 1: "`) {
			t.Errorf("%s: %v\n%s", bug, err, out)
		}
	}
}

func TestMutate_isRepeatableAndKeepsTheSeeds(t *testing.T) {
	seed := func() []any { return []any{[]byte("one\ntwo\n"), "text", true, int64(-1), uint8(7)} }
	seeds := [][]any{seed()}
	changed := make([]bool, len(seed()))
	mutation := func(n uint64) (values []any) {
		var args []reflect.Value
		for _, v := range seeds[0] {
			args = append(args, reflect.ValueOf(v))
		}
		mutate(rand.New(rand.NewPCG(n, 0)), args, seeds)
		for _, arg := range args {
			values = append(values, arg.Interface())
		}
		return values
	}

	for n := range uint64(500) {
		got := mutation(n)
		if !reflect.DeepEqual(got, mutation(n)) || !reflect.DeepEqual(seeds[0], seed()) {
			t.Fatalf("mutation %d is %v, and leaves the seed as %v", n, got, seeds[0])
		}
		for i := range got {
			changed[i] = changed[i] || !reflect.DeepEqual(got[i], seeds[0][i])
		}
	}

	for i := range changed {
		if !changed[i] {
			t.Errorf("argument %d never changed", i+1)
		}
	}
}

func TestEdit_wrapsAround(t *testing.T) {
	if got := Edit([]byte("aaaabbbb"), 4, []byte{1, 0, 1, ' ', 2, 1, 2, ' ', 0}); string(got) != "aaAabBbb" {
		t.Errorf("got %q", got)
	}
}
