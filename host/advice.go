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
	restoredPath := func(dir string) string { return term.ShellQuote(absolute(dir) + ".restored") }
	id := h.ID
	dirFlags := "--data-dir " + restoredPath(h.Dir.Path)
	if h.Config.WalDir != "" {
		dirFlags += " --wal-dir " + restoredPath(h.Config.WalDir)
	}

	walAdvice := ""
	keepCAsFlag := ""
	revocationAdvice := ""
	if h.Config.WalDir != "" || id.WALDir != "" {
		walAdvice = "check --wal-dir, and that its disk is mounted. If the log is lost or damaged, "
	}
	if builtInCA {
		keepCAsFlag = " --keep-cas"
		revocationAdvice = ", so repeat any recent revocation of a certificate"
	}

	return walAdvice + fmt.Sprintf(`run "conclave snapshot restore %s --skip-hash-check%s --name %s --initial-cluster %s --initial-advertise-peer-urls %s %s", `+
		"and start this member with %[6]s and its other flags unchanged; the last writes, which only the log had, are lost%s",
		term.ShellQuote(absolute(h.Dir.StatePath())), keepCAsFlag, term.ShellQuote(id.Name),
		term.ShellQuote(id.Name+"="+strings.Join(id.PeerURLs, ","+id.Name+"=")), term.ShellQuote(strings.Join(id.PeerURLs, ",")), dirFlags, revocationAdvice)
}

// absolute returns a path that works from any directory, if possible.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return filepath.Clean(path)
}
