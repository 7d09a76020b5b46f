package main

import (
	"encoding/xml"
	"math"
	"slices"
	"strings"
	"testing"
)

func sampleTable(t *testing.T) table {
	t.Helper()
	rows, err := choose("steady-500,put-100,install,cluster-0.08,get-1", reportRows, func(r reportRow) string { return r.name })
	if err != nil {
		t.Fatal(err)
	}
	type rounds = map[string][][]float64
	return table{heading: "Machine: small.\n", rows: []rowResult{
		{reportRow: rows[0], rounds: rounds{etcdSystem: {{2, 8}}, conclaveSystem: {{1, 4}}, bareSystem: {{0.5, 2}}}},
		// The ratio of the medians is 2.5, which would meet the target.
		{reportRow: rows[1], rounds: rounds{
			etcdSystem: {{1000}, {2000}, {4000}}, conclaveSystem: {{2000}, {5000}, {6000}}, grpcGo: {{1500}, {3000}, {4000}},
		}},
		{reportRow: rows[2], rounds: rounds{etcdSystem: {{10, 0.5, 1, 1}}, conclaveSystem: {{12, 0.6, 1, 1}}}},
		{reportRow: rows[3], rounds: rounds{conclaveSystem: {{100, 1}, {math.Inf(1), 0}, {200, 0.99}}}},
		{reportRow: rows[4], failed: true},
	}}
}

func TestTable_ratiosAndTargets(t *testing.T) {
	got := sampleTable(t).files()["table.md"]
	for _, want := range []string{
		"Machine: small.\n\n| Load |",
		"ms per put | 2.00 | 1.00 | 0.50 | 0.50 (0.50–0.50) | ratio ≤ 0.6 | met |\n",
		"100 clients | 2,000 | 5,000 |  | 2.00 (1.50–2.50) | ratio ≥ 2.4 | missed |\n",
		"grpc` | 2,000 | 3,000 |  | 1.50 (1.00–1.50) |  |  |\n",
		"catch up, s | 10.0 | 12.0 |  | 1.20 (1.20–1.20) | ratio ≤ 1 | missed |\n",
		"kept | 0.50 | 0.60 |  | 1.20 (1.20–1.20) | ratio ≥ 1 | met |\n",
		"ms |  | 200 (100–∞) |  |  | conclave ≤ 250 | met |\n",
		"1 client |  |  |  |  |  | failed to run |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestTable_ratioToAnotherConfiguration(t *testing.T) {
	row := rowResult{
		reportRow: reportRow{lines: []reportLine{{label: "cost", digits: 2, dividedBy: noBackupOrAudit, target: target{limit: 1.05, absolute: true}}}},
		rounds:    map[string][][]float64{etcdSystem: {{9}, {9}}, conclaveSystem: {{1}, {3}}, noBackupOrAudit: {{1}, {2}}},
	}
	if got, want := row.markdown(), "cost |  | 1.25 (1.00–1.50) |  |  | conclave ≤ 1.05 | missed |"; !strings.Contains(got, want) {
		t.Errorf("no %q in %q", want, got)
	}
}

func TestChart_barsAreProportional(t *testing.T) {
	for name, want := range map[string][]int{costChart: {420, 210, 105, 420, 210, 105, 350, 420}, throughputChart: {168, 420}} {
		var chart struct {
			Rects []struct {
				Width string `xml:"width,attr"`
			} `xml:"rect"`
			Texts []string `xml:"text"`
		}
		if err := xml.Unmarshal([]byte(sampleTable(t).files()[name]), &chart); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		bars := chart.Rects[1:] // the first is the background
		if len(bars) != len(want) {
			t.Fatalf("%s: bars %v, want widths %v", name, bars, want)
		}
		for i, b := range bars {
			if b.Width != formatValue(float64(want[i]), 0) {
				t.Errorf("%s: bar %d is %s wide, want %d", name, i, b.Width, want[i])
			}
		}

		if name == throughputChart && !slices.Contains(chart.Texts, "5,000 (2.00 × etcd)") {
			t.Errorf("%s: no label with conclave's ratio in %q", name, chart.Texts)
		}
	}
}

func TestReport_refusalNamesFlag(t *testing.T) {
	for arg, want := range map[string]string{"-rounds=1": "-out", "-rows=put-7": "put-7", "-mtls": "-mtls"} {
		if err := dispatch(t.Context(), []string{"report", "-systems=bare", arg}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v does not name %s", arg, err, want)
		}
	}
}
