package host

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// RestoreAdvice says how to make a new single-member cluster from this member's state file, at the same
// address and with the same CAs.
func (h *Host) RestoreAdvice(builtInCA bool) string {
	beside := func(dir string) string { return term.ShellQuote(absolute(dir) + ".restored") }
	id := h.ID
	dirs := "--data-dir " + beside(h.Dir.Path)
	if h.Config.WalDir != "" {
		dirs += " --wal-dir " + beside(h.Config.WalDir)
	}

	check := ""
	cas := ""
	revocations := ""
	if h.Config.WalDir != "" || id.WALDir != "" {
		check = "check --wal-dir, and that its disk is mounted. If the log is lost or damaged, "
	}
	if builtInCA {
		cas = " --keep-cas"
		revocations = ", so repeat any recent revocation of a certificate"
	}

	return check + fmt.Sprintf(`run "conclave snapshot restore %s --skip-hash-check%s --name %s --initial-cluster %s --initial-advertise-peer-urls %s %s", `+
		"and start this member with %[6]s and its other flags unchanged; the last writes, which only the log had, are lost%s",
		term.ShellQuote(absolute(h.Dir.StatePath())), cas, term.ShellQuote(id.Name),
		term.ShellQuote(id.Name+"="+strings.Join(id.PeerURLs, ","+id.Name+"=")), term.ShellQuote(strings.Join(id.PeerURLs, ",")), dirs, revocations)
}

// absolute returns a path that works from any directory, if possible.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return filepath.Clean(path)
}
