package testcluster

import _ "unsafe" // for go:linkname

// etcdNeverDone is the Done channel of the context from which etcd's client derives each watch stream.
// Nothing closes it. It belongs to no bubble, so the goroutine that waits for it would stop the fake
// clock for as long as a watch is open.
//
//go:linkname etcdNeverDone go.etcd.io/etcd/client/v3.valCtxCh
var etcdNeverDone chan struct{}

func init() {
	if etcdNeverDone == nil {
		panic("testcluster: etcd's client no longer has valCtxCh; update or delete etcdclient.go")
	}

	// For package context, nil also means that a context is never canceled, and no goroutine waits for it.
	etcdNeverDone = nil
}
