package main

import (
	"bytes"
	_ "embed"
	"math/rand/v2"
	"regexp"
	"sync"
)

// recordedPod is a running pod as a real kube-apiserver stored it; see runRecord.
//
//go:embed pod.bin
var recordedPod []byte

// A podField is a text that differs between pods.
type podField struct {
	at, end int
	first   int // where the same text stands first
	letters string
}

// podFields finds names, ids, addresses, digests and settings in the recorded pod.
var podFields = sync.OnceValue(func() (fields []podField) {
	const hex = "0123456789abcdef"
	for _, kind := range []struct {
		pattern, letters string
		repeats          bool // equal texts stay equal, as a name does in managedFields
	}{
		{`[0-9a-f]{64}|10\.0\.0\.\d|node-\d+`, hex, false},
		{`[0-9a-f]{8}-[0-9a-f-]{27}`, hex, true},
		{`SETTING_\d+|value of setting \d+|web-[0-9a-z-]+|access-\w{5}|server|proxy|team|1\.2\.3`, "abcdefghijklmnopqrstuvwxyz012345", true},
	} {
		first := map[string]int{}
		for _, m := range regexp.MustCompile(kind.pattern).FindAllIndex(recordedPod, -1) {
			text := string(recordedPod[m[0]:m[1]])
			if _, seen := first[text]; !seen || !kind.repeats {
				first[text] = m[0]
			}
			fields = append(fields, podField{at: m[0], end: m[1], first: first[text], letters: kind.letters})
		}
	}
	return fields
})

// randomPod returns the recorded pod with random fields, as if no two pods were of one deployment.
func randomPod(random *rand.Rand) []byte {
	pod := bytes.Clone(recordedPod)
	for _, f := range podFields() {
		if f.first != f.at {
			copy(pod[f.at:f.end], pod[f.first:])
			continue
		}
		for i := f.at; i < f.end; i++ {
			pod[i] = f.letters[random.IntN(len(f.letters))]
		}
	}
	return pod
}

// scattered returns the key that is written as the nth of all keys. Each version has another order.
// The factor is a power of a prime above any number of keys, so each key comes once.
func scattered(n, keys int, version uint64) int {
	const prime = 2654435761
	for range version + 1 {
		n = int(uint64(n) * prime % uint64(keys))
	}
	return n
}
