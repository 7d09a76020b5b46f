// Command release writes the files of a release into dist: archives, packages, images, lists of
// the built-in modules, and signed checksums. `make release` calls it. One image, and one archive for
// each Linux target, have the layout of etcd's.
//
// It is a module of its own, so that conclave does not depend on its libraries. The same commit
// and version of Go give the same files, byte for byte. It owns no goroutine.
//
// Generate the signing key once, keep it private, and publish its public key:
//
//	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out release.key
//	openssl pkey -in release.key -pubout -out conclave-release.pem
//
// Before each release, update the images' CAs and commit the change. Then build:
//
//	go -C deploy/release get golang.org/x/crypto/x509roots/fallback@latest
//	make release RELEASE_KEY=release.key
package main
