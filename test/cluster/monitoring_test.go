//go:build interop

package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// monitoringDir is the directory of the files that users give Prometheus and Grafana.
var monitoringDir = filepath.Join("..", "..", "deploy", "monitoring")

func TestMonitoring_alerts(t *testing.T) {
	t.Parallel()
	mustRun(t, monitoringDir, requireProgram(t, "promtool"), "test", "rules", "alerts_test.yaml", "alerts_timing_test.yaml")
}

// Every query of the dashboard finds data on a Prometheus that scrapes a cluster as the
// sample configuration says, under a job name for etcd. The alerts and etcd's mixin work there too.
func TestMonitoring_dashboard(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	dir := t.TempDir()
	mixin := readMixin(t)
	for _, m := range g.Members {
		m.Launch("--backup-to", filepath.Join(dir, m.Name), "--backup-continuous", "--metrics=extensive")
	}
	g.AwaitReady()

	// Adapt the sample configuration to this cluster's job name, certificates and addresses.
	config := readFile(t, filepath.Join(monitoringDir, "prometheus.yaml"))
	config = strings.Replace(config, "job_name: conclave\n", "job_name: "+etcdJob+"\n", 1)
	for placeholder, actual := range map[string]string{
		"ca.pem": "ca.pem", "prometheus.pem": "admin.pem", "prometheus-key.pem": "admin-key.pem",
	} {
		config = strings.Replace(config, " "+placeholder+"\n", " "+filepath.Join(g.Certificate(), actual)+"\n", 1)
	}
	for i, m := range g.Members {
		config = strings.Replace(config, fmt.Sprintf("m%d.example.com:2379", i+1), strings.TrimPrefix(m.ClientURL(), "https://"), 1)
	}

	writeFile(t, filepath.Join(dir, "prometheus.yaml"), "global: {scrape_interval: 1s, evaluation_interval: 2s}\n"+config)
	writeFile(t, filepath.Join(dir, "alerts.yaml"), readFile(t, filepath.Join(monitoringDir, "alerts.yaml")))
	address := "127.0.0.1:" + testkit.Ports(t, 1)[0]
	launch(t, "prometheus", dir, requireProgram(t, "prometheus"), "--config.file=prometheus.yaml", "--storage.tsdb.path=data", "--web.listen-address="+address)

	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(readFile(t, filepath.Join(monitoringDir, "dashboard.json"))), &dashboard); err != nil {
		t.Fatal(err)
	}

	client := g.Members[0].Client()
	queries := 0
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries++
			query := strings.NewReplacer("$job", etcdJob, "$__rate_interval", "10s").Replace(target.Expr)
			testkit.UntilNoError(t, time.Minute, panel.Title+": "+query, func() error {
				if _, err := client.Put(ctx, "k", "v"); err != nil {
					return err
				}
				return hasData(ctx, address, query)
			})
		}
	}
	if queries < 20 {
		t.Errorf("the dashboard has %d queries", queries)
	}

	mixin.checkHealthy(t, g, address)
	awaitResults(t, address, 0, `ALERTS{alertstate="firing"}`)
	mixin.checkOutage(t, g, address)
	awaitResults(t, address, 3, `ALERTS{alertname=~"ConclaveMemberDown|ConclaveQuorumAtRisk"}`)
}

// hasData queries Prometheus, and returns an error if the result is empty or NaN.
func hasData(ctx context.Context, address, query string) error {
	values, err := queryNumbers(ctx, address, query)
	if err == nil && len(values) == 0 {
		err = errors.New("no data")
	}
	return err
}

// queryNumbers returns the values of a query's result, without NaN.
func queryNumbers(ctx context.Context, address, query string) (values []any, _ error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/api/v1/query?query="+url.QueryEscape(query), nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	var body struct {
		Error string
		Data  struct {
			Result []struct{ Value [2]any }
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return nil, err
	}
	if body.Error != "" {
		return nil, errors.New(body.Error)
	}

	for _, r := range body.Data.Result {
		if r.Value[1] != "NaN" {
			values = append(values, r.Value[1])
		}
	}
	return values, nil
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
