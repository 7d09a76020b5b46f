package datadir

import (
	"path/filepath"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// permissionFile lets a host form an empty cluster despite the traces of an earlier one. It is in the data directory,
// so that it cannot outlast the disk. Versions up to 0.8.0 ignore it.
const permissionFile = "may-form-cluster"

const permissionText = `"conclave reset --forget-cluster" has allowed this host to form an empty cluster.
This file is deleted when the host forms or joins one. To withdraw the permission, delete it.
`

func (d *Dir) permissionPath() string { return filepath.Join(d.Path, permissionFile) }

// MayForm reports whether the permission of AllowForming is valid.
func (d *Dir) MayForm() bool { return exists(d.permissionPath()) }

// AllowForming stores the permission to form an empty cluster. It needs no lock, so the host may be waiting for it.
func (d *Dir) AllowForming() error {
	if err := durable.WriteFile(d.permissionPath(), []byte(permissionText), 0o644); err != nil {
		return err
	}
	if IsDataDir(d.Path) { // the host has joined meanwhile, and may have passed EndPermission
		return d.EndPermission()
	}
	return d.chownToOwner(d.permissionPath())
}

// EndPermission deletes the permission of AllowForming, if there is one.
func (d *Dir) EndPermission() error {
	if !d.MayForm() {
		return nil
	}
	return durable.Remove(d.permissionPath())
}
