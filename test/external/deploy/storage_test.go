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

	if got := claims(upgrade(t, larger, liveObjects(before.config, "+++")...)); got != claims(upgrade(t, larger)) {
		t.Errorf("a new StatefulSet has the claim template %s", got)
	}
}

// The notes never advise to shrink a claim, and compare sizes by value.
func TestChart_storageNotes(t *testing.T) {
	t.Parallel()
	var claims []*object
	for name, size := range map[string]string{"data-conclave-0": "1536Mi", "data-conclave-1": "10G", "data-conclave-2": "1Ti"} {
		claims = append(claims, liveObject("PersistentVolumeClaim", name, values{"spec": values{"resources": values{"requests": values{"storage": size}}}}))
	}
	server := httptest.NewServer(fakeAPIServer(claims))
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
		_, err := render(t, c.values, liveObjects(config, c.pods)...)
		if err == nil && c.refusal != "" {
			t.Errorf("pods %s, values %v: not refused", c.pods, c.values)
		} else if err != nil && (c.refusal == "" || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("pods %s, values %v: %v", c.pods, c.values, err)
		}
	}
}

// Without the StatefulSet, the ConfigMap shows that an upgrade renames the cluster.
func TestChart_orphanedRename(t *testing.T) {
	t.Parallel()
	config := liveObject("ConfigMap", "conclave", upgrade(t, nil).config.raw)
	renamed := values{"fullnameOverride": "other"}

	_, err := renderAs(t, "shop", renamed, config)
	if err == nil || !strings.Contains(err.Error(), "set fullnameOverride=conclave") {
		t.Errorf("a new name: got %v, want a refusal", err)
	}

	unrelated := liveObject("ConfigMap", "settings", nil)
	if _, err := renderAs(t, "shop", values{"fullnameOverride": "conclave"}, config, unrelated); err != nil {
		t.Errorf("the same name: %v", err)
	}

	if _, err := renderAs(t, "another", renamed, config); err != nil {
		t.Errorf("another release: %v", err)
	}
}

// A size without a unit is refused, unless the StatefulSet already has it.
func TestChart_sizeWithoutUnit(t *testing.T) {
	t.Parallel()
	tiny := values{"storage": values{"size": "30"}}
	set := upgrade(t, nil).set

	for name, live := range map[string][]*object{"an installation": nil, "an upgrade": {set}} {
		if _, err := render(t, tiny, live...); err == nil || !strings.Contains(err.Error(), "only 30 bytes") {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}

	claim := set.raw["spec"].(values)["volumeClaimTemplates"].([]any)[0].(values)
	merge(claim, values{"spec": values{"resources": values{"requests": values{"storage": "30"}}}})
	if _, err := render(t, tiny, set); err != nil {
		t.Errorf("an unchanged size: %v", err)
	}
}
