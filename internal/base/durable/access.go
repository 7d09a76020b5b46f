package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// ErrAccess means that a new file cannot get the Access of the one that it replaces.
var ErrAccess = errors.New("cannot keep who has access")

// Access decides who may use a file: its owner, group and mode, and its extended attributes, which hold
// ACLs and the labels of SELinux and Smack.
type Access struct {
	UID, GID   int
	Mode       fs.FileMode
	Attributes map[string][]byte
}

// AccessOf returns the Access of an open file.
func AccessOf(f *os.File) (*Access, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	attributes, err := readAttributes(f)
	if err != nil {
		return nil, fmt.Errorf("read the extended attributes of %s: %w", f.Name(), err)
	}

	owner := info.Sys().(*syscall.Stat_t) //nolint:forcetypeassert // on every Unix system
	return &Access{UID: int(owner.Uid), GID: int(owner.Gid), Mode: info.Mode().Perm(), Attributes: attributes}, nil
}

// CheckReplace returns why this process could not replace a file with one that has this Access.
func CheckReplace(path string, access *Access) error {
	tmp, err := File{Path: path, Access: access}.writeTemp()
	if err != nil {
		return err
	}
	if err := os.Remove(tmp); err != nil {
		return err
	}
	return checkRemovable(path, tmp)
}

// checkRemovable returns why a rename could not replace a file, although its directory is writable. It leaves the
// file in place. spare is an unused name in that directory.
func checkRemovable(path, spare string) error {
	// Linux checks whether a name may be removed before it notices that it is not a directory.
	if err := syscall.Rmdir(path); errors.Is(err, syscall.EPERM) {
		return errors.New("it is immutable, or belongs to another user in a directory with the sticky bit")
	}

	// A bind mount may have the device number of its directory, but link(2) never crosses mounts.
	switch err := os.Link(path, spare); {
	case err == nil:
		return os.Remove(spare)
	case errors.Is(err, syscall.EXDEV):
		return errors.New("it is a mount point; mount its directory instead")
	}
	return nil // WriteFiles needs no hard links
}

// public reports whether everybody may read the file, whoever owns it.
func (a *Access) public() bool {
	const readByAll = 0o444
	return !a.hasACL() && a.Mode&readByAll == readByAll
}

// groupMatters reports whether another group would change who may read the file.
func (a *Access) groupMatters() bool {
	const groupAndOthers = 0o077
	private := !a.hasACL() && a.Mode&groupAndOthers == 0
	return !private && !a.public()
}

func (a *Access) hasACL() bool {
	for name := range a.Attributes {
		if isACL(name) {
			return true
		}
	}
	return false
}

// apply gives the Access to a new file of mode 0600. In this order, nobody else has access in between.
func (a *Access) apply(f *os.File) error {
	current, err := AccessOf(f)
	if err != nil {
		return err
	}

	if current.GID != a.GID {
		if err := f.Chown(-1, a.GID); err != nil && a.groupMatters() {
			return fmt.Errorf("%w: this user cannot set the group %d", ErrAccess, a.GID)
		}
	}
	if err := a.applyAttributes(f, current.Attributes); err != nil {
		return err
	}
	if err := f.Chmod(a.Mode); err != nil {
		return err
	}
	if current.UID != a.UID {
		if err := f.Chown(a.UID, -1); err != nil && !a.public() {
			return fmt.Errorf("%w: this user cannot set the owner %d", ErrAccess, a.UID)
		}
	}
	return nil
}

// applyAttributes replaces the attributes that a new file has inherited, such as its directory's default ACL.
func (a *Access) applyAttributes(f *os.File, inherited map[string][]byte) error {
	for name := range inherited {
		if _, keep := a.Attributes[name]; keep || !isACL(name) {
			continue
		}
		if err := removeAttribute(f, name); err != nil {
			return fmt.Errorf("%w: remove the inherited attribute %s: %w", ErrAccess, name, err)
		}
	}

	for name, value := range a.Attributes {
		if current, ok := inherited[name]; ok && bytes.Equal(current, value) {
			continue
		}
		if err := setAttribute(f, name, value); err != nil && decidesAccess(name) {
			return fmt.Errorf("%w: set the attribute %s: %w", ErrAccess, name, err)
		}
	}
	return nil
}

func isACL(attribute string) bool {
	return attribute == "system.posix_acl_access" || attribute == "system.richacl"
}

func decidesAccess(attribute string) bool {
	isLabel := attribute == "security.selinux" || attribute == "security.SMACK64"
	return isLabel || isACL(attribute) || attribute == "system.nfs4_acl"
}
