package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestExplainMissingSecret(t *testing.T) {
	cause := errors.New("no certificate")
	dir := t.TempDir()
	missing := filepath.Join(dir, "cluster.secret")

	if got := (Config{}).explainMissingSecret(cause, missing); !strings.HasPrefix(got.Error(), missing+" does not exist") || !errors.Is(got, cause) {
		t.Errorf("without the file: %v", got)
	}
	if got := (Config{}).explainMissingSecret(cause, os.DevNull); got.Error() != cause.Error() {
		t.Errorf("with the file: %v", got)
	}
	if got := (Config{PeerTLS: TLSFiles{CertFile: "peer.pem"}}).explainMissingSecret(cause, missing); got.Error() != cause.Error() {
		t.Errorf("with own certificates: %v", got)
	}
}
