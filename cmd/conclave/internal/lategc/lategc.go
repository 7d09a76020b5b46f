package lategc

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// startPercent moves the first collection to a heap of 16 MiB. Go scales its minimum heap by this setting.
const startPercent = 400

var restore = postpone()

// postpone changes the collector's setting until the first collection, or until the result is called.
func postpone() func() {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	usual := debug.SetGCPercent(startPercent)
	undo := sync.OnceFunc(func() { debug.SetGCPercent(usual) })
	// The first collection frees this object. A smaller one could share its allocation with live ones.
	runtime.AddCleanup(new([16]byte), func(struct{}) { undo() }, struct{}{})
	return undo
}

// End restores Go's setting, unless a collection has already done so. Call it before you change the setting,
// or the first collection would overwrite your value.
func End() { restore() }
