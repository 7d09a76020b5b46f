package diagnosis

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// probeTimeout bounds the requests to one member. /readyz without a quorum takes the request
// timeout to fail.
const probeTimeout = 10 * time.Second

func checkProbeCommand() *cli.Command {
	return &cli.Command{
		Name:      "probe",
		Usage:     "Run a health probe without credentials",
		ArgsUsage: "<URL>",
		Description: "Requests /readyz, /livez or /health from one of a member's --listen-metrics-urls, and exits with 1 unless\n" +
			"the probe succeeds. Use it as a container's health check: the image has no other HTTP client.",
		Action: runCheckProbe,
	}
}

func runCheckProbe(c *cli.Context) error {
	u, err := url.Parse(c.Args().First())
	if c.NArg() != 1 || err != nil || u.Scheme != "http" || u.Host == "" || u.Path == "" {
		return exit.Failf(exit.BadArgs, "check probe takes one http:// URL with a path, such as http://127.0.0.1:2381/readyz")
	}
	ctx, cancel := context.WithTimeout(c.Context, probeTimeout)
	defer cancel()
	if _, err := fetchProbe(ctx, u.String()); err != nil {
		return fmt.Errorf("the probe %s failed: %w", u.Redacted(), err)
	}
	return session.PrintResult(c, "PASS: the probe succeeded\n", session.Fields{"passed": true})
}

// fetchProbe returns the body of a successful response from a metrics port. It uses no proxy, and follows no redirect.
func fetchProbe(ctx context.Context, target string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	body, err := io.ReadAll(io.LimitReader(resp.Body, client.MaxMetricsBytes))
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("status %d: %.500q", resp.StatusCode, strings.TrimSpace(string(body)))
	}
	return string(body), err
}
