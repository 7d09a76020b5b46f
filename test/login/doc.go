// Package login tests logins with real OIDC issuers, by the commands and the manifest in docs/login.md.
//
//	go test ./test/login    the users file and the limits in the docs; with TEST_LONG=1, also rules for mock issuers
//	make interop T=login    also kube-apiserver, npm's oidc-provider and etcdctl, and a mock of GitHub's issuer
//
// All servers listen on loopback. No kubelet runs, so a test fills a pod's volumes and starts its containers.
//
// The package has only tests, which own no goroutine.
package login
