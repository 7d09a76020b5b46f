package durable

import "syscall"

const (
	// lowInodesDivisor divides the total number of inodes. Fewer free ones are worth a warning.
	lowInodesDivisor = 10
	// minInodes is enough for the files that an election, a snapshot and a start create.
	minInodes = 32
)

// Inodes counts the inodes of a file system. Each new file needs one.
type Inodes struct{ Free, Total uint64 }

// InodesOf counts the inodes of a directory's file system.
func InodesOf(dir string) (Inodes, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return Inodes{}, err
	}
	return Inodes{Free: s.Ffree, Total: s.Files}, nil
}

// Limited is false for a file system that reports no inodes, such as Btrfs.
func (i Inodes) Limited() bool { return i.Total > 0 }

// Low reports whether the file system has used most of its inodes.
func (i Inodes) Low() bool { return i.Free < i.Total/lowInodesDivisor }

// Exhausted reports whether a member may be unable to create its next files.
func (i Inodes) Exhausted() bool { return i.Limited() && i.Free < minInodes }
