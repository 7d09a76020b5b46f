// Package undelete deletes a namespace under a real kube-apiserver and kube-controller-manager, and brings it
// back from a snapshot with conclave revert. It runs on conclave and on etcd, with and without encryption at
// rest, and with an interruption. There is no kubelet, so pods stay pending.
//
//	make undelete
//	go test ./test/undelete -kubernetes DIR -etcd /path/to/etcd -run 'TestNamespace/etcd/plain'
//
// It must know conclave only as an operator does. Its proxy has goroutines, for which the test waits.
package undelete
