package settings

import (
	"slices"

	"github.com/conclave-kv/conclave/host/config"
)

// noteEmpty passes settings without a value on to the decision of the start, which knows whether the host has data.
func (s *Settings) noteEmpty() {
	empty := config.EmptySettings{DataDir: s.isEmptyFlag("data-dir")}
	if s.Config.BackupTo == "" {
		empty.BackupTo = s.isEmptyFlag("backup-to") || slices.Contains(s.leftEmpty, "backup-to")
	}

	if config.PeerSourceOf(s.Config).Flag == "" {
		for _, flag := range config.PeerSourceFlags() {
			if _, given := s.given[flag]; given {
				empty.Flags = append(empty.Flags, flag)
			} else if slices.Contains(s.leftEmpty, flag) {
				empty.Placeholders = append(empty.Placeholders, flag)
			}
		}
	}
	s.Config = config.WithEmptySettings(s.Config, empty)
}

// isEmptyFlag reports whether the command line has the flag without a value.
func (s *Settings) isEmptyFlag(name string) bool {
	value, given := s.given[name]
	return given && value == ""
}
