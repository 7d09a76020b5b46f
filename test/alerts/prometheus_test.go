package alerts

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/duration"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	speedUp        = 3
	scrapeInterval = 3 * time.Second // as in startPrometheus
	// Durations below shortest stay, because the intervals of members and of Prometheus are real too.
	shortest     = 5 * time.Minute
	longestRange = 3 * time.Minute
)

// faster returns the rules with their long durations divided by speedUp. Long ranges are cut further, so that the
// alerts that remember an event for hours clear too.
func faster(t *testing.T, rules string) string {
	durations := regexp.MustCompile(`(for: |\[)(\d+[smhd])\b`)
	return durations.ReplaceAllStringFunc(rules, func(match string) string {
		parts := durations.FindStringSubmatch(match)
		d, err := duration.Parse(parts[2])
		testkit.Must(t, err)

		if d >= shortest {
			d /= speedUp
		}
		if parts[1] == "[" {
			d = min(d, longestRange)
		}
		return fmt.Sprintf("%s%ds", parts[1], d/time.Second)
	})
}

// A prometheus finds its targets in files, as it finds pods in Kubernetes.
type prometheus struct{ dir, address string }

func startPrometheus(t *testing.T) prometheus {
	p := prometheus{dir: t.TempDir(), address: testkit.Addr(t)}
	rules, err := os.ReadFile("../../deploy/monitoring/alerts.yaml")
	testkit.Must(t, err)

	const config = `
global: {scrape_interval: 3s, scrape_timeout: 2s, evaluation_interval: 3s}
rule_files: [alerts.yaml]
scrape_configs: [{job_name: all, file_sd_configs: [{files: ["*.json"], refresh_interval: 2s}]}]
`
	testkit.Must(t, os.WriteFile(filepath.Join(p.dir, "prometheus.yaml"), []byte(config), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(p.dir, "alerts.yaml"), []byte(faster(t, string(rules))), 0o600))
	testproc.Launch(t, "prometheus", p.dir, "prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=data", "--web.listen-address="+p.address)
	return p
}

// setTargets replaces the targets of a namespace, with the labels of the chart's PodMonitor.
func (p prometheus) setTargets(t *testing.T, namespace string, addresses ...string) {
	groups := []any{}
	for _, address := range addresses {
		labels := map[string]string{"job": namespace + "/kv-etcd", "namespace": namespace}
		groups = append(groups, map[string]any{"targets": []string{address}, "labels": labels})
	}

	text, err := json.Marshal(groups)
	testkit.Must(t, err)
	testkit.Must(t, durable.WriteFile(filepath.Join(p.dir, namespace+".json"), text, 0o600))
}

// query returns the labels of each series in a result.
func (p prometheus) query(t *testing.T, query string) (series []map[string]string) {
	var body struct {
		Status string
		Data   struct {
			Result []struct{ Metric map[string]string }
		}
	}
	testkit.UntilNoError(t, time.Minute, "Prometheus to respond", func() error {
		resp, err := http.PostForm("http://"+p.address+"/api/v1/query", url.Values{"query": {query}})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		return json.NewDecoder(resp.Body).Decode(&body)
	})
	if body.Status != "success" {
		t.Fatalf("the query %s has failed", query)
	}

	for _, r := range body.Data.Result {
		series = append(series, r.Metric)
	}
	return series
}

// alerts returns the names of a namespace's alerts, with their codes, from a query in which %s selects those that fire.
func (p prometheus) alerts(t *testing.T, namespace, query string) (names []string) {
	selector := fmt.Sprintf(`ALERTS{alertstate="firing", job="%s/kv-etcd"}`, namespace)
	for _, labels := range p.query(t, fmt.Sprintf(query, selector)) {
		if labels["namespace"] != namespace {
			t.Errorf("Alertmanager cannot route %v by its namespace", labels)
		}
		names = append(names, strings.TrimSuffix(labels["alertname"]+":"+labels["code"], ":"))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
