package api

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

func TestStepRecorder_failures(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	log, err := audit.Open(audit.Options{Output: file, Level: audit.Writes, FailClosed: true, Rotation: logging.Rotation{MaxSize: 1}})
	must(t, err)
	s := &stepRecorder{log: log}
	steps := []wanted.Step{{Request: &pb.AuthUserAddRequest{Name: "a"}}, {Request: &pb.AuthUserAddRequest{Name: "b"}}}

	s.record(t.Context(), steps, func() ([]error, error) { return []error{auth.ErrUserExists, nil}, nil })
	s.record(t.Context(), steps, func() ([]error, error) { return nil, context.DeadlineExceeded })
	log.Close(t.Context())

	text, err := os.ReadFile(file)
	must(t, err)
	want := `"a".*"failed".*already exists.*\n.*"b".*"allowed".*\n.*"a".*"failed".*\n.*"b".*"failed"`
	if !regexp.MustCompile(want).Match(text) {
		t.Errorf("the log has:\n%s", text)
	}

	_, err = s.record(t.Context(), steps, func() ([]error, error) { return nil, errors.New("applied without an audit record") })
	if !errors.Is(err, audit.ErrUnavailable) {
		t.Errorf("with a closed log: %v", err)
	}
}
