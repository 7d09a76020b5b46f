// Package faultdisk starts and controls test/external/faultfs, a file system that injects delays, errors
// and the loss of unsynced data into other processes. It needs root and /dev/fuse.
//
// It must not know which programs use the disk. It owns one goroutine for each Disk, which waits
// for the faultfs process to exit.
package faultdisk
