package host

import (
	"fmt"
	"reflect"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// ForStart is New with the restore request in the data directory, if there is one.
func ForStart(cfg config.Config, log zerolog.Logger) (*Host, error) {
	r, err := configuredDir(cfg).RestoreRequest()
	if err != nil {
		return nil, err
	}
	return WithRequest(cfg, r, log)
}

// ValidateForStart validates the settings as a waiting restore request changes them. It leaves the errors of the
// request itself to ForStart.
func ValidateForStart(cfg config.Config) error {
	if r, _ := configuredDir(cfg).RestoreRequest(); r.Waits() {
		cfg = ApplyRequest(cfg, r)
	}
	return cfg.Validate()
}

// WithRequest is New with a restore request, which may be nil.
func WithRequest(cfg config.Config, r *datadir.RestoreRequest, log zerolog.Logger) (*Host, error) {
	h, err := New(ApplyRequest(cfg, r), log)
	if err != nil && r != nil && r.Withdrawn { // such as with a discovery URL
		return nil, fmt.Errorf(`this host only joins, because its restore was canceled; "conclave restore --cancel" shows how to move its data back: %w`, err)
	}
	if err != nil {
		return nil, err
	}
	h.Request = r
	return h, nil
}

// ApplyRequest returns the settings of a start with a restore request, which may be nil. Neither a waiting nor a
// withdrawn request lets the host form an empty cluster: one that has Config.RestoreFrom only restores or joins.
func ApplyRequest(c config.Config, r *datadir.RestoreRequest) config.Config {
	switch {
	case r == nil:
	case r.Withdrawn:
		c.InitialClusterState = config.ClusterStateExisting
	default:
		c.InitialClusterState = config.ClusterStateNew
		c.RestoreFrom = r.Source
		c.RestoreTo = r.To
		c.RestoreCAs = r.CAs
		c.RestoreIncarnation = r.Incarnation
		c.RestoreMajority = r.Majority
		c.RestoreCopy = r.Copy
		c.RestoreExactAccess = r.ExactAccess
		c.RestoreKeyFile = r.KeyFile
	}
	return c
}

// RequestChanged reports whether the data directory has another request than the settings were derived from.
func (h *Host) RequestChanged() (bool, error) {
	current, err := h.Dir.RestoreRequest()
	return !reflect.DeepEqual(current, h.Request), err
}

// DescribeRequest says that a data directory has a request that waits, or returns "".
func DescribeRequest(dataDir string) string {
	r, _ := datadir.At(dataDir, "").RestoreRequest() // a start and the doctor report an error
	if !r.Waits() {
		return ""
	}
	return fmt.Sprintf(`"conclave restore" has requested a restore at %s`, r.Time.Format(time.RFC3339))
}
