// Command faultfs is a file system that injects delays, errors and the loss of unsynced data.
//
//	faultfs [-forget] [-strict-names] BACKING MOUNTPOINT
//
// It shows the directory BACKING/tree at MOUNTPOINT through FUSE, and passes every operation
// on. Commands on standard input, one per line, change that. Each line gets one line as its
// answer: "ok" with the result, or "error" with the reason. The first answer comes before any
// command and says that the mount is ready. The package test/faultdisk has this protocol for Go
// programs. When standard input ends, or on SIGTERM or SIGINT, the program unmounts and exits.
//
//	delay sync|write DURATION     each operation of this kind takes that much longer
//	hang sync|write|all [PATH]    operations of this kind hang; a killed process can exit
//	hang-hard sync|write|all      the same, but a killed process cannot exit
//	fail sync|write|name ERRNO [N [PATH]]  the next N (0: all) fail with EIO, ENOSPC, ...
//	space BYTES|off               free space, as reported by statfs and used up by growth
//	stop N                        the N-th change from now on, and all later ones, hang
//	stopped                       whether that point was reached: true or false
//	count                         changes and syncs since the start
//	release                       end all faults; hanging operations resume
//	crash all|SEED                lose data, see below
//
// PATH limits a fault to that file, or to everything below that directory. It is relative to
// MOUNTPOINT. A change is a write, a truncation, an allocation, a sync, or any operation on a
// name.
//
// # What crash forgets
//
// With -forget, crash has the effect of a power loss on ext4 with a volatile disk cache, after
// all programs were killed. All open files of the mount become invalid. It is mounted again,
// without caches.
//
// Contents. A crash loses what was written since the file's last fsync or fdatasync. With crash
// all it loses everything. With crash SEED each block of 4 KiB is lost or kept at random; the
// same seed and the same operations give the same result. A lost block has its contents of the
// last sync, or zeros if it was beyond the end then. The file's size returns to that of the
// last sync. With a seed it may also stay, or end at a block between the two. The sync of one
// file does not affect another. Blocks are never torn.
//
// Names. Creating, removing, renaming and linking have one order, that of ext4's journal: if
// one of them survives the crash, all earlier ones do. They are durable up to the last one
// whose directory or file was synced since. In ext4, the sync of a file also commits its own
// creation or renaming. With -strict-names only the sync of the directory counts, which is all
// that POSIX promises. crash all undoes every later operation, crash SEED keeps some. A rename
// is atomic. Unlike with ext4's mount option auto_da_alloc, renaming a file over another does
// not sync it.
//
// If a crash comes while a sync hangs or is delayed, the sync has had no effect.
// sync_file_range does not reach a FUSE file system, and never promised durability. A crash
// does not change modes, owners and times.
//
// # Limits
//
// The kernel holds a file's lock while it waits for its fsync. So while a file's sync hangs, a
// write to the file hangs too. Used space is the sum of the files' sizes: writing into a hole
// of a file costs nothing. Use `fail write ENOSPC` for that case. The program needs root,
// because it mounts without fusermount.
//
// The program must not know who uses it. It owns one goroutine that reads commands, those of
// the FUSE server, and one for each running operation.
package main
