package main

import (
	"math/rand/v2"
	"testing"
)

// Pods differ in more than a tenth of their bytes. Equal ones would flatter compression.
func TestRandomPod_differs(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	a, b := randomPod(random), randomPod(random)
	differ := 0
	for i := range recordedPod {
		if a[i] != b[i] {
			differ++
		}
	}
	if differ < len(recordedPod)/10 {
		t.Errorf("%d bytes of %d differ", differ, len(recordedPod))
	}
}

func TestScattered_eachKeyOnce(t *testing.T) {
	for _, keys := range []int{1, 7, 1000, 180_000} {
		for version := range uint64(3) {
			seen := make([]bool, keys)
			for n := range keys {
				key := scattered(n, keys, version)
				if seen[key] {
					t.Fatalf("version %d of %d keys has key %d twice", version, keys, key)
				}
				seen[key] = true
			}
		}
	}
}
