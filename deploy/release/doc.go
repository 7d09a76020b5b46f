// Command release writes the files of a release into dist: archives, packages, images, the Helm chart, lists of
// the built-in modules, and signed checksums. `make release` calls it. One image, and one archive for
// each Linux target, have the layout of etcd's.
//
// With -publish, it builds nothing, and publishes those files to a registry or to GitHub. Only then does it
// contact either. "Publish a release" in docs/contributing/release.md has the procedure.
//
// It is a module of its own, so that conclave does not depend on its libraries. The same commit,
// registry and version of Go give the same files, byte for byte. It owns no goroutine.
package main
