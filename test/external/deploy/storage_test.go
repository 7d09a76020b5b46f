package deploy

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The claim template changes only when the StatefulSet is recreated.
func TestChart_claimTemplate(t *testing.T) {
	t.Parallel()
	claims := func(r *release) string { return encode(t, r.set.raw["spec"].(values)["volumeClaimTemplates"]) }
	before := upgrade(t, nil)
	larger := values{"storage": values{"size": "30Gi", "className": "fast"}}

	if got := claims(upgrade(t, larger, before.set)); got != claims(before) {
		t.Errorf("an upgrade changes the claim template to %s", got)
	}

	if got := claims(upgrade(t, larger, installed(before.config, "+++")...)); got != claims(upgrade(t, larger)) {
		t.Errorf("a new StatefulSet has the claim template %s", got)
	}
}

// The notes never advise to shrink a claim, and compare sizes by value.
func TestChart_storageNotes(t *testing.T) {
	t.Parallel()
	var claims []*object
	for name, size := range map[string]string{"data-conclave-0": "1536Mi", "data-conclave-1": "10G", "data-conclave-2": "1Ti"} {
		claims = append(claims, stored("PersistentVolumeClaim", name, values{"spec": values{"resources": values{"requests": values{"storage": size}}}}))
	}
	server := httptest.NewServer(existing(claims))
	defer server.Close()

	for size, want := range map[string]string{"1.5Gi": "", "1e10": "data-conclave-0", "10Gi": "data-conclave-0 data-conclave-1"} {
		v := values{"clusterSecret": "s", "storage": values{"size": size}}
		notes, err := helm(t, server.URL, v, "install", "conclave", chartDir, "--dry-run=server", "--disable-openapi-validation")
		testkit.Must(t, err)

		_, command, _ := strings.Cut(notes, "patch pvc ")
		if got, _, _ := strings.Cut(command, " -p "); got != want {
			t.Errorf("storage.size=%s: the notes patch %q, want %q", size, got, want)
		}
	}
}

// The checks of an upgrade also apply while the pods run without their StatefulSet.
func TestChart_orphanedPods(t *testing.T) {
	t.Parallel()
	config := upgrade(t, nil).config
	for _, c := range []struct {
		pods    string
		values  values
		refusal string
	}{
		{"+++", values{"replicas": 1}, "scaling from 3 to 1"},
		{"+++", values{"auth": values{"enabled": true}}, "cannot turn on password mode"},
		{"?++", values{"spread": "required"}, "would lose the quorum"},
		{"?++", values{"storage": values{"size": "30Gi"}}, ""}, // only the StatefulSet can replace that pod
		{"x??", values{"replicas": 1}, ""},                     // the pods were deleted too
	} {
		_, err := render(t, c.values, installed(config, c.pods)...)
		if err == nil && c.refusal != "" {
			t.Errorf("pods %s, values %v: not refused", c.pods, c.values)
		} else if err != nil && (c.refusal == "" || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("pods %s, values %v: %v", c.pods, c.values, err)
		}
	}
}
