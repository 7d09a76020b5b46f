package api

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestApply_refusesEmptyPasswords(t *testing.T) {
	f := start(t, "https", func(*Options) {})
	access := conclavepb.NewAccessClient(f.etcd(t, f.urls[0]).ActiveConnection())
	file := []byte("{version: 1, authentication: off, users: [{name: app, password-file: app.pw}]}")

	for _, passwords := range []map[string]string{nil, {"app": ""}, {"app": "\x00\x00"}} {
		_, err := access.Apply(t.Context(), &conclavepb.AccessApplyRequest{File: file, Passwords: passwords})
		if err == nil || !strings.Contains(err.Error(), `no password for user "app"`) {
			t.Errorf("%q: %v", passwords, err)
		}
	}
}
