package loglimit

import (
	"strconv"
	"testing"
	"time"
)

func TestKeys_oncePerInterval(t *testing.T) {
	var k Keys
	now := time.Now()
	if !k.Due("a", time.Minute, now) || k.Due("a", time.Minute, now.Add(59*time.Second)) || !k.Due("a", time.Minute, now.Add(time.Minute)) {
		t.Error("a key is not due exactly once a minute")
	}
	for i := range 3 * maxKeys {
		if !k.Due(strconv.Itoa(i), time.Minute, now) || len(k.logged) > maxKeys {
			t.Fatalf("key %d was suppressed, or %d keys are remembered", i, len(k.logged))
		}
	}
}
