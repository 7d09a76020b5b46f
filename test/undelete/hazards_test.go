package undelete

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestHazards has the mistakes that the seeds do not make, or make too rarely.
func TestHazards(t *testing.T) {
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			p := startPlane(t, store, false)
			t.Run("volumeBeforeClaim", func(t *testing.T) { testVolumeBeforeClaim(p.newShop(t, "volume", 1)) })
			p.playTogether([]story{
				{name: "deletedDeployment", happen: (*shop).deleteDeployment},
				{name: "ownClaims", prepare: (*shop).ageStatefulSet, happen: (*shop).deleteNamespace, delay: 50 * time.Millisecond},
				{name: "orphans", happen: (*shop).orphanNewPods},
			})
			t.Run("removedVersion", func(t *testing.T) { testRemovedVersion(p.in(t)) })
		})
	}
}

// expectSkipped runs a revert that must fail for the sake of one key.
func (c *cluster) expectSkipped(args, key, reason string) {
	c.t.Helper()
	r := c.revert(c.store.ClientURL, "--yes "+args)
	if r.skipped[key] != reason || r.exitCode != 1 {
		c.t.Errorf("%s was skipped as %q with exit code %d, want %q and 1:\n%s", key, r.skipped[key], r.exitCode, reason, r.text)
	}
}

// testVolumeBeforeClaim brings back a volume with the policy Delete: first without its claim, and then with it.
func testVolumeBeforeClaim(s *shop) {
	const claim = claims + "/data"
	s.createNamespace(s.namespace)
	s.declare(claim, "", `"spec":{"storageClassName":"delete","accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}`)
	s.settle()
	volume := volumes + "/" + s.now[claim].Spec.VolumeName
	target := s.saveTarget(false)

	s.do("PATCH", core+"/"+volume, `{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`)
	s.settle()
	s.delete(claim, "Background")
	s.settle()
	s.do("DELETE", core+"/"+volume, "")
	s.awaitGone(core + "/" + volume)

	revertVolumes := target + " --prefix /registry/persistentvolumes/"
	s.expectSkipped(revertVolumes, "/registry/"+volume, "volume_without_claim")
	s.run("revert --yes " + target + s.namespaceFlags())
	s.run("revert --yes " + revertVolumes)

	undone := s.trySettle()
	if v := s.now[id(volume)]; v == nil || v.Status.Phase != "Bound" || len(undone) > 0 {
		s.t.Errorf("the volume is not bound: %s; %v", v.declaration(), undone)
	}
}

// deleteDeployment deletes an owner, which the garbage collector remembers.
func (s *shop) deleteDeployment() {
	s.delete("deployments/web", "Background")
	s.settle()
}

// ageStatefulSet makes the StatefulSet own its claims, and gives it a long history. If a revert wrote that history
// before the claims, the controller would have the time to create empty ones.
func (s *shop) ageStatefulSet() {
	const db = "statefulsets/db"
	s.patch(db, `{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenDeleted":"Delete"}}}`)
	for range 5 {
		s.rollOutWorkload(db)
		s.settle()
	}
}

// orphanNewPods leaves pods and ReplicaSets that have no owner and are not in the target, but are in use.
func (s *shop) orphanNewPods() {
	workloads := []id{"deployments/api", "daemonsets/agent", "statefulsets/db"}
	for _, i := range workloads {
		s.rollOutWorkload(i)
	}
	s.replacePodsOf("replicationcontrollers/legacy")
	s.settle()

	for _, i := range append(workloads, "replicationcontrollers/legacy") {
		s.delete(i, "Orphan")
	}
	s.settle()
}

// testRemovedVersion brings back a custom resource after an upgrade has removed the version in which it was stored.
func testRemovedVersion(c *cluster) {
	const (
		definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
		definition  = definitions + "/gadgets.example.org"
		gadgets     = "/apis/example.org/v1/namespaces/upgrade/gadgets"
		gadget      = `{"apiVersion":"example.org/v1","kind":"Gadget","metadata":{"name":"old"}}`
	)
	version := func(name string, storage bool) string {
		return fmt.Sprintf(`{"name":%q,"served":true,"storage":%t,"schema":{"openAPIV3Schema":{"type":"object"}}}`, name, storage)
	}
	c.createNamespace("upgrade")
	c.create("upgrade", "configmaps", `{"metadata":{"name":"settings"}}`)
	c.do("POST", definitions, `{"metadata":{"name":"gadgets.example.org"},"spec":{"group":"example.org","scope":"Namespaced",
		"names":{"plural":"gadgets","kind":"Gadget"},"versions":[`+version("v1beta1", true)+","+version("v1", false)+`]}}`)
	c.await("gadgets are served", func() error {
		_, err := c.try("POST", gadgets, gadget)
		return err
	})
	target := c.revision()

	c.do("DELETE", gadgets+"/old", "")
	c.do("DELETE", id("configmaps/settings").url("upgrade"), "")
	c.do("PATCH", definition, `{"spec":{"versions":[`+version("v1beta1", false)+","+version("v1", true)+`]}}`)
	c.do("PATCH", definition+"/status", `{"status":{"storedVersions":["v1"]}}`)
	c.do("PATCH", definition, `{"spec":{"versions":[`+version("v1", true)+`]}}`)
	c.awaitGone("/apis/example.org/v1beta1/gadgets")

	args := fmt.Sprint("--to-rev ", target, " --only-deleted --kube-namespace upgrade --prefix /registry/")
	c.expectSkipped(args, "/registry/example.org/gadgets/upgrade/old", "version_removed")
	c.do("GET", id("configmaps/settings").url("upgrade"), "")
	c.expectReadable(gadgets+"/old", "/apis/example.org/v1/gadgets")
}

// expectReadable requires that a skipped object is missing, and that its kind can be listed in all namespaces.
func (c *cluster) expectReadable(skipped, kind string) {
	c.t.Helper()
	if _, err := c.try("GET", skipped, ""); !hasStatus(err, http.StatusNotFound) {
		c.t.Fatalf("%s is not missing: %v", skipped, err)
	}
	c.await("the list of "+kind, func() error {
		_, err := c.try("GET", kind, "")
		return err
	})
}

// TestEncryption_keyRemoved brings back a Secret after a rotation has removed the key that it was encrypted with.
func TestEncryption_keyRemoved(t *testing.T) {
	c := startStore(t, "conclave")
	c.startAPIServer(c.encryption("secrets", "old"))
	c.do("POST", core+"/namespaces", `{"metadata":{"name":"shop"}}`)
	c.create("shop", "secrets", `{"metadata":{"name":"password"},"stringData":{"value":"hunter2"}}`)
	c.create("default", "secrets", `{"metadata":{"name":"other"}}`)
	password := id("secrets/password")
	other := id("secrets/other").url("default")
	args := fmt.Sprint("--to-rev ", c.revision(), " --only-deleted --kube-namespace shop --prefix /registry/")

	// During the rotation, another Secret shows that the API server still has the old key.
	c.startAPIServer(c.encryption("secrets", "new", "old"))
	c.do("DELETE", password.url("shop"), "")
	c.run("revert --yes " + args)
	if secret := string(c.do("GET", password.url("shop"), "")); !strings.Contains(secret, "aHVudGVyMg==") {
		t.Errorf("the Secret has returned as %s", secret)
	}

	c.do("DELETE", password.url("shop"), "")
	c.do("PUT", other, string(c.do("GET", other, "")))
	c.startAPIServer(c.encryption("secrets", "new"))
	c.expectSkipped(args, password.key("shop"), "unknown_encryption_key")
	c.expectReadable(password.url("shop"), core+"/secrets")
}
