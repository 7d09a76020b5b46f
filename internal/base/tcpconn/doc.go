// Package tcpconn reads and writes short messages on TCP connections with less processor time than
// package net.
//
// Package net tells Go's scheduler of each system call, in case it blocks. In a process that was idle,
// this wakes the scheduler's monitor thread, which then polls for a while. A member that answers one
// request at a time spends a fifth of its time on that. But calls on these sockets never block, so this
// package makes the short ones without telling. Waits for data and for room stay with package net.
//
// The package must not know what is sent. It owns no goroutine.
package tcpconn
