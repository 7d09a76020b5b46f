package undelete

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	deployments = 80
	replicas    = 2
)

// populated lists the resources that populate creates, directly or through controllers.
var populated = []string{
	"configmaps", "deployments", "endpoints", "persistentvolumeclaims", "pods", "replicasets", "secrets", "serviceaccounts", "services", "widgets",
}

// create posts an object, and returns its UID.
func (c *cluster) create(namespace, resource, format string, args ...any) string {
	c.t.Helper()
	var created struct{ Metadata metadata }
	testkit.Must(c.t, json.Unmarshal(c.do("POST", collection(namespace, resource), fmt.Sprintf(format, args...)), &created))
	return created.Metadata.UID
}

func (c *cluster) defineWidgets() {
	c.do("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{"metadata":{"name":"widgets.example.com"},
		"spec":{"group":"example.com","scope":"Namespaced","names":{"plural":"widgets","kind":"Widget"},
		"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}]}}`)
	c.await("widgets are served", func() error {
		_, err := c.try("GET", collection("default", "widgets"), "")
		return err
	})
}

func (c *cluster) deploy(namespace, name string) {
	c.create(namespace, "deployments", `{"metadata":{"name":%[1]q},"spec":{"replicas":%[2]d,"selector":{"matchLabels":{"app":%[1]q}},
		"strategy":{"rollingUpdate":{"maxUnavailable":0}},
		"template":{"metadata":{"labels":{"app":%[1]q}},"spec":{"containers":[{"name":"web","image":"web"}]}}}}`, name, replicas)
}

// populate creates a namespace with n applications, and waits for their pods.
func (c *cluster) populate(namespace string, n int) {
	c.do("POST", "/api/v1/namespaces", fmt.Sprintf(`{"metadata":{"name":%q}}`, namespace))
	c.create(namespace, "pods", `{"metadata":{"name":"bare","labels":{"app":"bare"}},"spec":{"containers":[{"name":"c","image":"c"}]}}`)
	c.create(namespace, "persistentvolumeclaims", `{"metadata":{"name":"data"},
		"spec":{"volumeName":"deleted","accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}`)

	for i := range n {
		name := fmt.Sprintf("web-%02d", i)
		c.deploy(namespace, name)
		c.create(namespace, "services", `{"metadata":{"name":%[1]q},"spec":{"selector":{"app":%[1]q},"ports":[{"port":80}]}}`, name)

		// By their keys, the ConfigMaps would precede their owners.
		for j := range 3 {
			part := fmt.Sprint(name, "-", j)
			owner := c.create(namespace, "widgets", `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":%q}}`, part)
			c.create(namespace, "configmaps", `{"metadata":{"name":%[1]q,
				"ownerReferences":[{"apiVersion":"example.com/v1","kind":"Widget","name":%[1]q,"uid":%[2]q}]}}`, part, owner)
			c.create(namespace, "secrets", `{"metadata":{"name":%q},"stringData":{"password":"hunter2"}}`, part)
		}
	}
	c.awaitPods(namespace, n)
}

// objects returns a namespace and its objects by resource and name.
func (c *cluster) objects(namespace string) map[string]metadata {
	var own struct{ Metadata metadata }
	testkit.Must(c.t, json.Unmarshal(c.do("GET", "/api/v1/namespaces/"+namespace, ""), &own))

	all := map[string]metadata{"namespace": own.Metadata}
	for _, resource := range populated {
		for _, o := range c.list(namespace, resource) {
			all[resource+"/"+o.Metadata.Name] = o.Metadata
		}
	}
	return all
}

// uids omits the pods that a controller replaces.
func uids(objects map[string]metadata) map[string]string {
	all := map[string]string{}
	for name, m := range objects {
		if !strings.HasPrefix(name, "pods/") || len(m.OwnerReferences) == 0 {
			all[name] = m.UID
		}
	}
	return all
}

// awaitPods waits for exactly the pods and Endpoints of n applications.
func (c *cluster) awaitPods(namespace string, n int) {
	c.t.Helper()
	want := map[string]int{"bare": 1}
	for i := range n {
		want[fmt.Sprintf("web-%02d", i)] = replicas
	}

	c.await("the pods of "+namespace, func() error {
		got := map[string]int{}
		for _, pod := range c.list(namespace, "pods") {
			got[pod.app()]++
		}
		if endpoints := len(c.list(namespace, "endpoints")); !maps.Equal(got, want) || endpoints != n {
			return fmt.Errorf("%d Endpoints and the pods %v", endpoints, got)
		}
		return nil
	})
}

// awaitCollector returns once the garbage collector has deleted a new orphan, and so has seen the earlier objects.
func (c *cluster) awaitCollector() {
	c.create("default", "configmaps", `{"metadata":{"name":"orphan",
		"ownerReferences":[{"apiVersion":"example.com/v1","kind":"Widget","name":"absent","uid":"absent"}]}}`)
	c.awaitGone(collection("default", "configmaps") + "/orphan")
}

func (c *cluster) awaitGone(path string) {
	c.t.Helper()
	c.await("the deletion of "+path, func() error {
		if text, err := c.try("GET", path, ""); !hasStatus(err, http.StatusNotFound) {
			return errors.Join(err, fmt.Errorf("it is %s", text))
		}
		return nil
	})
}
