package undelete

import (
	"fmt"
	"math/rand/v2"
)

// A shop is a namespace with every kind of workload. Each workload's pods have its name as the label app.
type shop struct {
	*cluster
	plane     *plane
	namespace string
	random    *rand.Rand

	declared map[id]string // the manifest of each object that people have created, even if it is deleted
	now      state         // when the controllers last settled
	serial   int           // makes names and values unique
}

func pick[T any](s *shop, choices ...T) T {
	return choices[s.random.IntN(len(choices))]
}

func (s *shop) next() int {
	s.serial++
	return s.serial
}

// declare creates an object from further fields of its metadata and its other fields, and returns its UID.
func (s *shop) declare(i id, meta, format string, args ...any) string {
	s.t.Helper()
	if meta != "" {
		meta = "," + meta
	}
	fields := fmt.Sprintf(format, args...)
	if fields != "" {
		fields = "," + fields
	}

	s.declared[i] = fmt.Sprintf(`{"metadata":{"name":%q%s}%s}`, i.name(), meta, fields)
	return s.create(s.namespace, i.resource(), "%s", s.declared[i])
}

func podFields(image, restart string) string {
	return fmt.Sprintf(`"spec":{"restartPolicy":%q,"terminationGracePeriodSeconds":1,"containers":[{"name":"main","image":%q}]}`, restart, image)
}

func template(app, image, restart string) string {
	return fmt.Sprintf(`"template":{"metadata":{"labels":{"app":%q}},%s}`, app, podFields(image, restart))
}

// declareWorkload creates a workload with further fields in its spec.
func (s *shop) declareWorkload(i id, format string, args ...any) {
	selector := fmt.Sprintf(`{"app":%q}`, i.name())
	if i.resource() != "replicationcontrollers" {
		selector = `{"matchLabels":` + selector + `}`
	}
	s.declare(i, "", `"spec":{"selector":%s,%s,%s}`, selector, template(i.name(), "image:0", "Always"), fmt.Sprintf(format, args...))
}

func (s *shop) declareDeployment(name string, replicas, maxUnavailable int) {
	s.declareWorkload(id("deployments/"+name), `"replicas":%d,"strategy":{"rollingUpdate":{"maxUnavailable":%d,"maxSurge":1}}`, replicas, maxUnavailable)
	s.declareService(name)
}

func (s *shop) declareService(app string) {
	s.declare(id("services/"+app), "", `"spec":{"selector":{"app":%q},"ports":[{"port":80,"targetPort":8000}]}`, app)
}

func (s *shop) claimFields() string {
	return fmt.Sprintf(`"spec":{"storageClassName":%q,"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}`,
		pick(s, "retain", "retain", "delete"))
}

func (s *shop) build() {
	s.createNamespace(s.namespace)
	s.buildConfiguration()
	s.buildWorkloads()
	s.settle()

	// Most workloads have a history.
	s.runCronJob()
	for _, i := range []id{"deployments/web", "statefulsets/db", "daemonsets/agent"} {
		if s.random.IntN(2) == 0 {
			s.rollOutWorkload(i)
		}
	}
	s.settle()
}

// createNamespace waits for the ServiceAccount, without which Kubernetes rejects pods.
func (c *cluster) createNamespace(name string) {
	c.do("POST", core+"/namespaces", fmt.Sprintf(`{"metadata":{"name":%q}}`, name))
	for _, i := range []id{"serviceaccounts/default", "configmaps/kube-root-ca.crt"} {
		c.await("the creation of "+string(i), func() error {
			_, err := c.try("GET", i.url(name), "")
			return err
		})
	}
}

const tokenAccount = "kubernetes.io/service-account.name"

func externalSubsets(host int) string {
	return fmt.Sprintf(`"subsets":[{"addresses":[{"ip":"192.0.2.%d"}],"ports":[{"port":8000}]}]`, host)
}

func (s *shop) buildConfiguration() {
	s.declare("configmaps/settings", "", `"data":{"value":"0"}`)
	s.declare("secrets/password", "", `"stringData":{"value":"0"}`)
	s.declare(claims+"/uploads", "", "%s", s.claimFields())
	s.create(s.namespace, "leases", `{"metadata":{"name":"leader"},"spec":{"holderIdentity":"0"}}`)

	s.declare("serviceaccounts/deployer", "", "")
	s.declare("secrets/deployer-token", `"annotations":{"`+tokenAccount+`":"deployer"}`, `"type":"kubernetes.io/service-account-token"`)
	s.declare("rolebindings/deployer", "", `"roleRef":{"kind":"ClusterRole","name":"edit"},"subjects":[{"kind":"ServiceAccount","name":"deployer"}]`)

	widget := s.declare("widgets/cache", "", `"apiVersion":"example.com/v1","kind":"Widget","spec":{"value":"0"}`)
	owner := `"ownerReferences":[{"apiVersion":"example.com/v1","kind":"Widget","name":"cache","uid":%q,"controller":%t}]`
	s.declare("configmaps/cache", fmt.Sprintf(owner, widget, false), "")
	s.declare("secrets/cache", fmt.Sprintf(owner, widget, true), "")

	s.declare("services/external", "", `"spec":{"ports":[{"port":80,"targetPort":8000}]}`)
	s.declare("endpoints/external", "", "%s", externalSubsets(100))
	s.declare("ingresses/web", "", `"spec":{"defaultBackend":{"service":{"name":"web","port":{"number":80}}}}`)
}

func (s *shop) buildWorkloads() {
	s.declareDeployment("web", 2, 0)
	s.declareDeployment("api", 3, 1)
	s.declare("poddisruptionbudgets/web", "", `"spec":{"minAvailable":1,"selector":{"matchLabels":{"app":"web"}}}`)

	s.declareWorkload("statefulsets/db", `"replicas":3,"serviceName":"db","podManagementPolicy":%q,
		"persistentVolumeClaimRetentionPolicy":{"whenDeleted":%q,"whenScaled":%q},"volumeClaimTemplates":[{"metadata":{"name":"data"},%s}]`,
		pick(s, "OrderedReady", "Parallel"), pick(s, "Retain", "Delete"), pick(s, "Retain", "Delete"), s.claimFields())
	s.declare("services/db", "", `"spec":{"clusterIP":"None","selector":{"app":"db"},"ports":[{"port":80,"targetPort":8000}]}`)

	s.declareWorkload("daemonsets/agent", `"updateStrategy":{"type":"RollingUpdate"}`)
	s.declareService("agent")
	s.declareWorkload("replicasets/plain", `"replicas":1`)
	s.declareWorkload("replicationcontrollers/legacy", `"replicas":1`)
	s.declare("pods/bare", `"labels":{"app":"bare"}`, "%s", podFields("image:0", "Always"))
	s.declareService("bare")

	s.declare("jobs/migrate", "", `"spec":{%s}`, template("migrate", finishingImage, "Never"))
	s.declare("jobs/worker", "", `"spec":{%s}`, template("worker", "image:0", "Never"))
	s.declare("cronjobs/report", "", `"spec":{"schedule":"0 0 29 2 *","jobTemplate":{"spec":{%s}}}`, template("report", finishingImage, "Never"))

	// Kubernetes rejects pods until it has computed the usage of a quota, so the quota comes last.
	s.declare("resourcequotas/pods", "", `"spec":{"hard":{"pods":"100"}}`)
}

// workloads returns the declared workloads that keep a number of pods running.
func (s *shop) workloads(in state) (all []id) {
	for _, i := range in.ids("deployments", "statefulsets", "daemonsets", "replicasets", "replicationcontrollers") {
		if s.declared[i] != "" {
			all = append(all, i)
		}
	}
	return all
}

func (s state) replicas(workload id) int {
	if workload.resource() == "daemonsets" {
		return len(nodeNames)
	}
	return s[workload].Spec.Replicas
}

// maxUnavailable returns how many pods the strategy of a workload may stop during a rollout.
func (s state) maxUnavailable(workload id) int {
	if r := workload.resource(); r == "statefulsets" || r == "daemonsets" {
		return 1
	}
	return s[workload].Spec.Strategy.RollingUpdate.MaxUnavailable
}

// neighbor returns a namespace whose name starts with the shop's.
func (s *shop) neighbor() string { return s.namespace + "-eu" }

func (s *shop) buildNeighbor() {
	s.createNamespace(s.neighbor())
	s.create(s.neighbor(), "configmaps", `{"metadata":{"name":"settings"},"data":{"value":"0"}}`)
	s.create(s.neighbor(), "secrets", `{"metadata":{"name":"password"}}`)
}

// changeNeighbor makes changes that the revert must not undo.
func (s *shop) changeNeighbor() {
	s.do("PATCH", id("configmaps/settings").url(s.neighbor()), `{"data":{"value":"1"}}`)
	s.do("DELETE", id("secrets/password").url(s.neighbor()), "")
	s.create(s.neighbor(), "secrets", `{"metadata":{"name":%q}}`, s.namespace)
}
