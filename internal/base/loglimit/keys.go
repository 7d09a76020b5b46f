package loglimit

import (
	"sync"
	"time"
)

// maxKeys bounds the memory of a Keys. At the limit, all keys are forgotten.
const maxKeys = 1024

// Keys allows one line per key and interval. The zero value is ready, and safe for concurrent use.
type Keys struct {
	mu     sync.Mutex
	logged map[string]time.Time
}

// Due reports whether the last line for key is at least interval old. If so, the caller logs one.
func (k *Keys) Due(key string, interval time.Duration, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if last, ok := k.logged[key]; ok && now.Sub(last) < interval {
		return false
	}
	if k.logged == nil || len(k.logged) >= maxKeys {
		k.logged = map[string]time.Time{}
	}
	k.logged[key] = now
	return true
}
