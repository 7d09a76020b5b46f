// Package tcpconn reads and writes short messages on TCP connections with less processor time than
// package net.
//
// Package net notifies Go's scheduler of each system call, in case it blocks. In an idle process this wakes
// the scheduler's monitor thread, which then polls for a while. A member that serves one request at a time
// spends a fifth of its time on that. Calls on these sockets never block, so this package makes the short
// ones as raw system calls. Package net still waits until a socket is readable or writable.
//
// The package must not know what is sent. It owns no goroutine.
package tcpconn
