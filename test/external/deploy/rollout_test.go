package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// liveObjects returns a StatefulSet and its pods, by ordinal: + is ready, - is not, x is being
// deleted, and ? is missing.
func liveObjects(set *object, pods string) []*object {
	objects := []*object{set}
	for i, state := range pods {
		meta := values{"name": fmt.Sprint("conclave-", i)}
		ready := "True"
		switch state {
		case '-':
			ready = "False"
		case 'x':
			meta["deletionTimestamp"] = "2026-01-01T00:00:00Z"
		case '?':
			continue
		}
		objects = append(objects, &object{Kind: "Pod", Metadata: metadata{Name: fmt.Sprint("conclave-", i)}, raw: values{
			"apiVersion": "v1", "kind": "Pod", "metadata": meta, "status": values{"conditions": []values{{"type": "Ready", "status": ready}}},
		}})
	}
	return objects
}

// An upgrade is refused exactly if the pods that it restarts would lose the quorum.
func TestChart_upgradeKeepsQuorum(t *testing.T) {
	t.Parallel()
	debug := []any{"--log-level=debug"}
	sets := map[int]*object{}
	for _, n := range []int{1, 3, 5} {
		sets[n] = upgrade(t, values{"replicas": n}).set
	}

	for _, c := range []struct {
		pods    string
		values  values
		refused bool
	}{
		{"+++", values{"extraArgs": debug}, false},
		{"-++", values{"extraArgs": debug}, true},
		{"+?+", values{"extraArgs": debug}, true},
		{"+x+", values{"extraArgs": debug}, true},
		{"++-", values{"extraArgs": debug}, false}, // the last pod is replaced first
		{"---", values{"extraArgs": debug}, false},
		{"-++", values{"clientSecret": "c"}, false}, // no pod is restarted
		{"-++", values{"extraArgs": debug, "updateStrategy": "OnDelete"}, false},
		{"+", values{"extraArgs": debug, "replicas": 1}, false},
		{"-++++", values{"extraArgs": debug, "replicas": 5}, false},
		{"-+-++", values{"extraArgs": debug, "replicas": 5}, true},
		{"-++++", values{"extraArgs": debug, "replicas": 3, "clientSecret": "c"}, true},
	} {
		_, err := render(t, c.values, liveObjects(sets[len(c.pods)], c.pods)...)
		wrongError := err != nil && !strings.Contains(err.Error(), "would lose the quorum")
		if (err != nil) != c.refused || wrongError {
			t.Errorf("pods %s, values %v: %v", c.pods, c.values, err)
		}
	}
}

// A Job that still adds members would undo their removal just before their pods are deleted.
func TestChart_shrinkWaitsForGrowth(t *testing.T) {
	five := upgrade(t, values{"replicas": 5, "clientSecret": "c"})
	job := five.jobs[0]
	job.raw["status"] = values{"active": 1}
	if _, err := render(t, values{"clientSecret": "c"}, five.set, job); err == nil || !strings.Contains(err.Error(), "is still running") {
		t.Errorf("beside a running Job: %v", err)
	}
	job.raw["status"] = values{"active": 0}
	upgrade(t, values{"clientSecret": "c"}, five.set, job)
}

// Every revision has the hooks for a rollback to it: it removes further members, or refuses them.
func TestChart_rollbackHooks(t *testing.T) {
	for _, v := range []values{nil, {"clientSecret": "c"}, {"updateStrategy": "OnDelete"}, {"updateStrategy": "OnDelete", "clientSecret": "c"}} {
		removes := false
		refuses := false
		for _, job := range upgrade(t, v, liveObject("Secret", "conclave", nil)).rollback {
			args := job.pod().Containers[0].Args
			removes = removes || slices.Contains(args, "--remove-only")
			refuses = refuses || (slices.Contains(args, "rollout") && !slices.Contains(args, "--allow-more-members"))
		}
		if removes == refuses || removes != (v["clientSecret"] != nil) {
			t.Errorf("%v: removes members: %t, refuses them: %t", v, removes, refuses)
		}
	}
}
