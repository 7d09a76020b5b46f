// Package undelete tests conclave revert under a real kube-apiserver and kube-controller-manager, on conclave and on etcd.
//
// TestSeeds runs all default controllers, with a stand-in for the scheduler, the kubelets and a volume provisioner.
// Each seed builds a namespace with every kind of workload, makes random mistakes and ordinary changes, and brings back what was
// deleted: even seeds with encrypted Secrets, and half of all seeds with network delay. It restarts the controller manager only if
// the preview advises that. After the controllers have settled, and again after one pod of each workload is replaced:
//
//   - What people declared is unchanged if it existed. Otherwise it equals the target, or was reported as skipped.
//   - Each workload has its pods, and each Service leads to exactly its ready pods.
//   - No workload has had fewer ready pods than its strategy allows.
//   - No volume was deleted, and each claim has its old volume, unless the preview said otherwise.
//   - Every kind can be listed, and a neighboring namespace has not changed.
//   - The exit code matches the skipped keys, and the preview has advised a restart if, and only if, a deleted owner has returned.
//
// A seed decides the changes, but not the timing of the controllers, so a race may need several replays.
//
// TestHazards and TestEncryption_keyRemoved have single stories, and TestAdvice follows docs/undo.md.
// TestNamespace brings back a large namespace from a snapshot, with and without encryption at rest, and with an interruption.
//
//	make undelete
//	go test ./test/undelete -v -kubernetes DIR -run TestSeeds/conclave -seed 7
//	go test ./test/undelete -timeout 0 -kubernetes DIR -run TestSeeds -first-seed 100 -seeds 50 -etcd-seeds 0
//	go test ./test/undelete -timeout 0 -kubernetes DIR -etcd /path/to/etcd -revert-binary /path/to/conclave
//
// It must know conclave only as an operator does. The seeds, the proxy, the stand-ins and a watch of the store have
// goroutines, for which the test waits.
package undelete
