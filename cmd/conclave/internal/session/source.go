package session

import (
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
)

// WithSource returns a member's configuration, whose remedies then have the flags that find that member.
func WithSource(server *settings.Settings) daemon.Config {
	return config.WithSource(server.Config, server.File, server.File == PackagedSettings)
}
