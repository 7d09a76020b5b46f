package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// ownAffinity prefers the node a, and avoids another application.
var ownAffinity = values{
	"nodeAffinity": values{"preferredDuringSchedulingIgnoredDuringExecution": []any{values{
		"weight":     100,
		"preference": values{"matchExpressions": []any{values{"key": "kubernetes.io/hostname", "operator": "In", "values": []any{"a"}}}},
	}}},
	"podAntiAffinity": values{"requiredDuringSchedulingIgnoredDuringExecution": []any{values{
		"topologyKey": "kubernetes.io/hostname", "labelSelector": values{"matchLabels": values{"app": "noisy"}},
	}}},
}

func TestChart_placement(t *testing.T) {
	t.Parallel()
	const members = `"labelSelector":{"matchLabels":{"app.kubernetes.io/instance":"conclave","app.kubernetes.io/name":"conclave"}}`
	r := upgrade(t, values{
		"spread": "required", "affinity": ownAffinity, "clientSecret": "c",
		"topologySpreadConstraints": []any{values{"topologyKey": "rack", "maxSkew": 2, "whenUnsatisfiable": "DoNotSchedule"}},
	})

	for _, want := range []string{members, "noisy", "nodeAffinity"} {
		if got := encode(t, r.set.pod().Affinity); !strings.Contains(got, want) {
			t.Errorf("no %s in the members' affinity %s", want, got)
		}
	}

	const constraints = `[{` + members + `,"maxSkew":2,"topologyKey":"rack","whenUnsatisfiable":"DoNotSchedule"}]`
	if got := encode(t, r.set.pod().TopologySpreadConstraints); got != constraints {
		t.Errorf("the constraints are %s", got)
	}

	if got := encode(t, r.jobs[0].pod().Affinity); got != encode(t, values{"nodeAffinity": ownAffinity["nodeAffinity"]}) {
		t.Errorf("a Job's affinity is %s", got)
	}
}

// Server-side apply rejects a variable that appears twice.
func TestChart_ownNodeVariable(t *testing.T) {
	t.Parallel()
	const name = "KUBERNETES_NODE_NAME"
	set := upgrade(t, values{"extraEnv": []any{values{"name": name, "value": "a"}}}).set
	if n := strings.Count(encode(t, set.raw), name); n != 1 {
		t.Errorf("%s appears %d times", name, n)
	}
}

// All pods prefer one of three nodes, so only a required spread separates the members. No kubelet runs the pods.
func TestSchedulerRoot_placesChart(t *testing.T) {
	c := startControlPlane(t)
	c.startScheduler("a", "b", "c")
	c.write("values.json", encode(t, values{"affinity": ownAffinity, "auth": values{"enabled": true}}))

	c.helm("install", "soft", "--set-json", `topologySpreadConstraints=[{"topologyKey":"rack","maxSkew":1,"whenUnsatisfiable":"ScheduleAnyway"}]`)
	c.awaitNodes("soft", "conclave", "a a a")

	c.helm("install", "hard", "--set=spread=required")
	c.awaitNodes("hard", "conclave", "a b c")

	// These Jobs start while every node has a member. A fourth member must wait for a node.
	c.kubectl("delete", "jobs", "--all")
	c.kubectl("delete", "pods", "--selector=app.kubernetes.io/name=conclave-members", "--force")
	c.helm("upgrade", "hard", "--set=spread=required,replicas=4")
	c.awaitNodes("hard", "conclave-members", "a a")
	c.awaitNodes("hard", "conclave", "a b c unschedulable")
}

// startScheduler runs the scheduler and the controllers that create pods, with nodes and volumes for them.
func (c *controlPlane) startScheduler(nodes ...string) {
	c.t.Helper()
	flags := []string{"--kubeconfig=config", "--leader-elect=false", "--secure-port=0"}
	// The scheduler can retry a pod before its own cache shows the bound claim. By default, it then waits five minutes.
	c.serve("kube-scheduler", append(flags, "--pod-max-in-unschedulable-pods-duration=1s")...)
	c.serve("kube-controller-manager", append(flags, "--controllers=statefulset,job,serviceaccount,persistentvolume-binder")...)

	var objects strings.Builder
	for _, name := range nodes {
		fmt.Fprintf(&objects, `---
apiVersion: v1
kind: Node
metadata: {name: %s, labels: {kubernetes.io/hostname: %[1]s}}
status: {capacity: {cpu: 64, memory: 256Gi, pods: 110}}
`, name)
	}
	for i := range 10 {
		fmt.Fprintf(&objects, `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-%d}
spec: {capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /unused}}
`, i)
	}

	c.create(objects.String())
	c.kubectl("taint", "nodes", "--all", "node.kubernetes.io/not-ready-")
}

// helm installs or upgrades a release of the chart, with the file values.json. It uses none of the caller's settings.
func (c *controlPlane) helm(verb, name string, flags ...string) {
	c.t.Helper()
	chart, err := filepath.Abs(chartDir)
	c.check(err)

	command := c.hubCommand("helm", verb, name, chart, "--kubeconfig=config", "--values=values.json")
	testproc.Run(c.t, c.home, slices.Concat([]string{"env", "-i", "PATH=" + os.Getenv("PATH"), "HOME=" + c.home}, command, flags)...)
}

// awaitNodes waits until the pods of a release's application are on these nodes, in alphabetical order.
func (c *controlPlane) awaitNodes(release, application, want string) {
	c.t.Helper()
	path := coreAPIPath + "pods?labelSelector=app.kubernetes.io/instance=" + release + ",app.kubernetes.io/name=" + application
	c.eventually("the pods to be scheduled", func() error {
		var pods struct {
			Items []struct {
				Spec   podSpec
				Status struct{ Conditions [1]struct{ Message string } }
			}
		}
		if err := c.get(path, &pods); err != nil {
			return err
		}

		var nodes, messages []string
		for _, pod := range pods.Items {
			node, message := pod.Spec.NodeName, pod.Status.Conditions[0].Message
			if strings.Contains(message, "anti-affinity") {
				node = "unschedulable"
			}
			nodes = append(nodes, node)
			messages = append(messages, message)
		}

		slices.Sort(nodes)
		if got := strings.Join(nodes, " "); got != want {
			return fmt.Errorf("%s of %s is on %q, want %q; the scheduler says %q", application, release, got, want, messages)
		}
		return nil
	})
}
