package diagnosis

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
)

// repairProgress returns what the member at endpoint waits for if it is repairing damaged data, and
// otherwise "". Such a member closes gRPC connections, but responds to HTTP. failure is the error of a
// gRPC request.
func repairProgress(s *session.Session, endpoint string, failure error) string {
	if u, ok := errors.AsType[*client.UnreachableError](failure); !ok || !u.Closed {
		return ""
	}
	cfg, err := s.Config([]string{endpoint})
	if err != nil {
		return ""
	}

	url := endpoint
	switch {
	case strings.Contains(endpoint, "://"):
	case client.UsesTLS(cfg):
		url = "https://" + endpoint
	default:
		url = "http://" + endpoint
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+"/health", nil)
	if err != nil {
		return ""
	}
	resp, err := (&http.Transport{DialContext: s.Dial, TLSClientConfig: cfg.TLS, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read

	var health struct {
		Reason string `json:"reason"`
	}
	if json.NewDecoder(io.LimitReader(resp.Body, 4<<10)).Decode(&health) != nil || !errcode.IsRepairing(health.Reason) {
		return ""
	}
	return health.Reason + "; keep it running, and start all other members (docs/damage.md)"
}
