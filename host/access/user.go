package access

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/outage"
)

// A User is the account that runs a member.
type User struct {
	uid    int
	groups []int
	source string // how it is known, as in "the owner of /var/lib/conclave"

	// stopped: no process shows the groups, and a unit can add some with SupplementaryGroups=.
	stopped bool
	// inAnyGroup grants the permissions of every group except root's.
	inAnyGroup bool
}

// ID returns the user's UID.
func (u User) ID() int { return u.uid }

// MemberUser returns the user that runs the member with these settings, which have their defaults. For root, that is
// the user of the running member, the owner of its files, or the user of its service. known is false if there
// is none of these. Any other caller is taken for the member's user.
func MemberUser(c config.Config) (u User, known bool) {
	if os.Geteuid() != 0 {
		groups, _ := os.Getgroups() // it cannot fail on Unix
		return User{uid: os.Geteuid(), groups: append(groups, os.Getegid()), source: "the current user"}, true
	}
	if u, running := userOfProcess(durable.LockPath(c.DataDir)); running {
		return u, true
	}

	// The other files name the user even if root has copied the data directory.
	owned := []string{c.DataDir, filepath.Join(c.DataDir, "member"), c.WalDir, hostKeyFile(c)}
	if audit.IsFile(c.AuditLog) && responds(c.AuditLog) {
		owned = append(owned, c.AuditLog)
	}
	for _, path := range owned {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		if uid, gid := ownerOf(info); uid != 0 {
			return User{uid: uid, groups: groupsOf(uid, gid), source: "the owner of " + path, stopped: true}, true
		}
	}

	for dir, unit := range map[string]string{"/var/lib/conclave": PackagedUnit, "/var/lib/etcd": etcdUnit} {
		if within(dir, c.DataDir) { // another directory may not be the service's
			return userOfUnit(unitNamed(unit))
		}
	}
	return User{}, false
}

// responds reports whether a file exists, on a disk that does not hang.
func responds(path string) bool {
	return outage.Run(time.Second/2, path, func() error {
		_, err := os.Stat(path)
		return err
	}) == nil
}

func userOfUnit(service Unit) (u User, known bool) {
	account, err := user.Lookup(service.value("User"))
	if err != nil || !service.runsConclave() {
		return User{}, false
	}

	uid, _ := strconv.Atoi(account.Uid) // it is a number on Unix
	return User{uid: uid, groups: groupsOf(uid, 0), source: "the user of " + service.value("Id"), stopped: true}, true
}

// userOfProcess returns the user of the process that has written its PID to a lock file, and still has that open.
func userOfProcess(lock string) (u User, running bool) {
	text, _ := os.ReadFile(filepath.Clean(lock)) // without the file, there is no PID
	var pid int
	if _, err := fmt.Sscan(string(text), &pid); err != nil {
		return User{}, false
	}

	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil || !hasOpen(pid, lock) {
		return User{}, false
	}

	u.source = "the user of the running member"
	for line := range strings.Lines(string(status)) {
		name, values, _ := strings.Cut(line, ":")
		ids := parseIDs(strings.Fields(values))
		switch {
		case name == "Uid" && len(ids) > 0:
			u.uid = ids[len(ids)-1] // the one for file systems
		case name == "Gid", name == "Groups":
			u.groups = append(u.groups, ids...)
		}
	}
	return u, true
}

func hasOpen(pid int, path string) bool {
	file, _ := os.Stat(path)                                           // nil is not the same as any file
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid

	return slices.ContainsFunc(descriptors, func(descriptor string) bool {
		// Stat would block on another file whose share hangs. The directory can differ, as in a container.
		if target, _ := os.Readlink(descriptor); filepath.Base(target) != filepath.Base(path) {
			return false
		}
		open, _ := os.Stat(descriptor) // it may have been closed
		return os.SameFile(open, file)
	})
}

// groupsOf returns the groups of an account, or the group of its file if the system does not know it.
func groupsOf(uid, fileGroup int) []int {
	account, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return []int{fileGroup}
	}

	listed, _ := account.GroupIds() // after an error, the primary group remains
	groups := parseIDs(append(listed, account.Gid))
	if fileGroup != 0 { // a unit may set Group=, whereas root's group is left over from a chown
		groups = append(groups, fileGroup)
	}
	return groups
}

func parseIDs(texts []string) (ids []int) {
	for _, text := range texts {
		if id, err := strconv.Atoi(text); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// nameOf returns the name of a user, or else its number.
func nameOf(uid int) string {
	if account, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return account.Username
	}
	return strconv.Itoa(uid)
}

func ownerOf(info fs.FileInfo) (uid, gid int) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid), int(stat.Gid)
	}
	return 0, 0
}

// hasPermission reports whether the user has the permissions on a file.
func (u User) hasPermission(path string, info fs.FileInfo, wanted fs.FileMode) bool {
	uid, gid := ownerOf(info)
	granted := info.Mode().Perm()

	switch {
	case uid == u.uid:
		granted >>= 6
	case slices.Contains(u.groups, gid):
		granted >>= 3
	case u.inAnyGroup && gid != 0:
		granted |= granted >> 3
	case hasACL(path):
		granted |= granted >> 3 // the group's bits are the ACL's mask
	}
	return granted&wanted == wanted
}

func hasACL(path string) bool {
	size, err := unix.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil && size > 0
}
