// Package arm64 runs the arm64 binary under qemu-user on an amd64 host: make arm64.
//
// It checks the code that differs between processors, such as checksums, cryptography and system calls, and
// that files and messages are portable. The emulator keeps the host's memory ordering and page size, so it
// cannot find bugs that depend on those. The package has only tests, and owns no goroutine.
package arm64
