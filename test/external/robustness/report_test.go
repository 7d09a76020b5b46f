//go:build linux

package robustness

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var reportFlag = flag.String("report", "", "the report directory that TestReport validates")

// The files of a report. The members' output is next to them.
const (
	clientsDir       = "clients"        // operations and watch responses, in the format of etcd's reports
	historyFile      = "history.json"   // the rest of the history
	validatorLogFile = "validators.log" // what the validators rejected
	timelineFile     = "timeline.html"  // how far the linearization got
)

func (h *history) save(dir string) error {
	clients, err := report.NewTestReport(zap.NewNop(), filepath.Join(dir, clientsDir), nil, nil)
	if err != nil {
		return err
	}
	clients.SetClientReports(h.Reports)
	data, err := json.Marshal(h)
	return errors.Join(err, clients.SaveEtcdData(), os.WriteFile(filepath.Join(dir, historyFile), data, 0o600))
}

func loadHistory(dir string) (*history, error) {
	data, err := os.ReadFile(filepath.Join(dir, historyFile))
	if err != nil {
		return nil, err
	}
	h := &history{}
	h.Reports, err = report.LoadClientReports(filepath.Join(dir, clientsDir))
	return h, errors.Join(err, json.Unmarshal(data, h))
}

func (v *validationResult) save(dir string) error {
	err := os.WriteFile(filepath.Join(dir, validatorLogFile), v.log.Bytes(), 0o600)
	if v.search.Status == validate.Failure {
		searchMu.Lock() // drawing steps through the model
		defer searchMu.Unlock()
		err = errors.Join(err, porcupine.VisualizePath(v.search.Model, v.search.Info, filepath.Join(dir, timelineFile)))
	}
	return err
}

func TestReport(t *testing.T) {
	if *reportFlag == "" {
		testkit.SkipManual(t, "set -report to the directory that a round kept")
	}

	h, err := loadHistory(*reportFlag)
	if err != nil {
		t.Fatal(err)
	}

	v := h.validate(searchLimits)
	t.Logf("%v\n%s", h.totals(), &v.log)
	for check, err := range v.results {
		if err != nil {
			t.Errorf("%s: %v", check, err)
		}
	}
}
