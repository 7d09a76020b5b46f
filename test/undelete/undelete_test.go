package undelete

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

const undelete = "revert --prefix /registry/ --kube-namespace shop --only-deleted --to-snapshot yesterday.db --yes"

// TestNamespace brings back a namespace of more than 1,000 objects. Its pods stay pending.
func TestNamespace(t *testing.T) {
	for _, store := range stores {
		t.Run(store+"/plain", func(t *testing.T) { testNamespace(startStore(t, store), false) })
		t.Run(store+"/encrypted", func(t *testing.T) { testNamespace(startStore(t, store), true) })
	}
}

func testNamespace(c *cluster, encrypted bool) {
	flags := []string{"--disable-admission-plugins=ServiceAccount"}
	if encrypted {
		c.encrypted = true
		flags = append(flags, c.encryption("*.*", "test"))
	}
	c.startAPIServer(flags...)
	c.defineWidgets()
	c.startControllers("garbagecollector,namespace,deployment,replicaset,serviceaccount,root-ca-cert-publisher,endpoint,endpointslice,pvc-protection")

	c.populate("shop-eu", 2)
	c.populate("shop", deployments)
	objects := c.objects("shop")
	if len(uids(objects)) < 1000 {
		c.t.Fatalf("the namespace has only %d objects to bring back", len(uids(objects)))
	}
	c.run("snapshot save yesterday.db")

	// The revert must not undo these changes.
	c.do("DELETE", collection("shop-eu", "secrets")+"/web-00-0", "")
	c.create("shop-eu", "secrets", `{"metadata":{"name":"new"}}`)
	c.awaitCollector()
	other := c.objects("shop-eu")

	for _, bringBack := range []func(){c.revertAtOnce, c.revertWithInterruption} {
		c.deleteShop()
		c.compact()
		bringBack()

		c.awaitCollector()
		c.awaitPods("shop", deployments)
		c.expectUIDs(uids(objects))
		if now := c.objects("shop-eu"); !reflect.DeepEqual(now, other) {
			c.t.Errorf("another namespace has changed from\n%v\nto\n%v", other, now)
		}
	}

	if !c.encrypted {
		c.revertRecreated()
	}
}

func (c *cluster) expect(out string, parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			c.t.Errorf("no %q in\n%s", part, out)
		}
	}
}

func (c *cluster) expectUIDs(want map[string]string) {
	c.t.Helper()
	got := uids(c.objects("shop"))
	names := maps.Clone(want)
	maps.Copy(names, got)
	for name := range names {
		if got[name] != want[name] {
			c.t.Errorf("%s has the UID %q, want %q", name, got[name], want[name])
		}
	}
}

// deleteShop deletes the namespace. The controller waits five seconds before it begins.
func (c *cluster) deleteShop() {
	c.do("DELETE", "/api/v1/namespaces/shop", "")
	if !c.encrypted {
		out, _ := c.conclave(undelete + " --dry-run")
		c.expect(out, "the namespace is still terminating")
	}
	c.awaitGone("/api/v1/namespaces/shop")
}

func (c *cluster) revertAtOnce() {
	out := c.run(undelete)
	c.t.Log(testproc.Tail(out, 8))
	if c.encrypted {
		c.expect(out, "probably because of encryption at rest")
	} else {
		c.expect(out, "the data of 1 object cannot come back", "\n  /registry/persistentvolumeclaims/shop/data\n")
	}
}

var resumeCommand = regexp.MustCompile(`To resume it, run:\s+conclave --endpoints \S+ (.*)`)

// revertWithInterruption stops the revert among the Deployments, and resumes it once the controllers have acted.
func (c *cluster) revertWithInterruption() {
	p := startProxy(c.t, c.store.ClientAddr(), 0, fmt.Sprint("/registry/deployments/shop/web-", deployments/2))
	revert := testproc.Launch(c.t, "revert", c.dir, c.command(p.addr, undelete+" --command-timeout 1m")...)
	select {
	case <-p.stalled:
	case <-revert.Exited():
		c.t.Fatal("the revert has exited before the interruption")
	}
	testkit.Must(c.t, revert.Signal(syscall.SIGINT))
	revert.AwaitExit(timeout)

	resume := resumeCommand.FindStringSubmatch(revert.Output())
	if resume == nil {
		c.t.Fatal("the revert has printed no command to resume it")
	}
	if n := len(c.list("shop", "deployments")); n == 0 || n == deployments {
		c.t.Fatalf("%d Deployments are back at the interruption", n)
	}
	c.awaitCollector()

	out, err := c.conclave(strings.Replace(resume[1], "revert ", "revert --yes ", 1))
	c.t.Log(testproc.Tail(out, 8))
	c.expect(out, "Already reverted")
	if err != nil && c.encrypted { // without UIDs, an object that a controller has updated since is a conflict
		c.expect(out, "changed after the preview")
		_, err = c.conclave(undelete)
	}
	testkit.Must(c.t, err)
}

// revertRecreated checks that a Deployment with a new UID stays as it is, with its ReplicaSet and pods.
func (c *cluster) revertRecreated() {
	c.do("DELETE", collection("shop", "deployments")+"/web-00?propagationPolicy=Foreground", "")
	c.awaitGone(collection("shop", "deployments") + "/web-00")
	c.deploy("shop", "web-00")
	c.awaitPods("shop", deployments)
	want := uids(c.objects("shop"))

	c.run(undelete)
	c.expectSkipped("--prefix /registry/deployments/shop/ --to-snapshot yesterday.db", "/registry/deployments/shop/web-00", "live_object")
	c.awaitCollector()
	c.awaitPods("shop", deployments)
	c.expectUIDs(want)
}
