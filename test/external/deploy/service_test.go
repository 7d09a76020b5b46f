package deploy

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The notes warn if clients outside Kubernetes get no TLS, or a certificate that they cannot verify.
func TestChart_exposedServiceNotes(t *testing.T) {
	t.Parallel()
	const unencrypted, unverified = "unencrypted", "certHosts is empty"
	plaintext := values{"auth": values{"enabled": true, "plaintext": true}}

	for _, c := range []struct {
		service string
		values  values
		want    string
	}{
		{"LoadBalancer", plaintext, unencrypted},
		{"NodePort", plaintext, unencrypted},
		{"ClusterIP", plaintext, ""},
		{"LoadBalancer", nil, unverified},
		{"NodePort", values{"certHosts": []any{"kv.example.com"}}, ""},
		{"NodePort", values{"auth": values{"enabled": true, "tlsSecret": "own"}}, ""},
	} {
		v := values{"service": values{"type": c.service}}
		merge(v, c.values)
		output, err := helm(t, "", v, "install", "conclave", chartDir, "--dry-run=client")
		testkit.Must(t, err)

		_, notes, _ := strings.Cut(output, "NOTES:")
		for _, warning := range []string{unencrypted, unverified} {
			if got := strings.Contains(notes, warning); got != (warning == c.want) {
				t.Errorf("values %v: the notes contain %q: got %t, want %t", v, warning, got, !got)
			}
		}
	}
}
