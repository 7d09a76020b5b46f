package undelete

import (
	"fmt"
	"slices"
	"strings"
)

// changes has the mistakes and the ordinary changes that follow the target, with their weights.
// A change does nothing if an earlier one has deleted what it needs.
var changes = []struct {
	weight int
	make   func(*shop)
}{
	{5, (*shop).rollOut},
	{3, (*shop).replacePods},
	{3, (*shop).scale},
	{3, (*shop).edit},
	{3, (*shop).deleteWorkload},
	{3, (*shop).deleteObject},
	{2, (*shop).recreate},
	{2, (*shop).add},
	{1, (*shop).deleteDependent},
	{1, (*shop).replaceClaim},
	{1, (*shop).runCronJob},
	{1, (*shop).finishJob},
}

// change makes a random change, and waits for the controllers.
func (s *shop) change() {
	var weighted []func(*shop)
	for _, c := range changes {
		weighted = append(weighted, slices.Repeat([]func(*shop){c.make}, c.weight)...)
	}
	pick(s, weighted...)(s)
	s.settle()
}

// withOneOf calls change with one of the objects that exist.
func (s *shop) withOneOf(ids []id, change func(id)) {
	ids = slices.DeleteFunc(ids, func(i id) bool { return s.now[i] == nil })
	if len(ids) > 0 {
		change(pick(s, ids...))
	}
}

// ownerless returns the declared objects that have no owner.
func (s *shop) ownerless() []id {
	return slices.DeleteFunc(s.now.ids(), func(i id) bool { return s.declared[i] == "" || len(s.now[i].Metadata.OwnerReferences) > 0 })
}

func (s *shop) patch(i id, format string, args ...any) {
	s.t.Helper()
	body := fmt.Sprintf(format, args...)
	s.t.Logf("patch %s: %s", i, body)
	s.do("PATCH", i.url(s.namespace), body)
}

func (s *shop) delete(i id, propagation string) {
	s.t.Helper()
	s.t.Logf("delete %s (%s)", i, propagation)
	s.do("DELETE", i.url(s.namespace)+"?propagationPolicy="+propagation, "")
}

func (s *shop) rollOut() {
	s.withOneOf(s.now.ids("deployments", "statefulsets", "daemonsets"), s.rollOutWorkload)
}

func (s *shop) rollOutWorkload(i id) {
	s.patch(i, `{"spec":{"template":{"spec":{"containers":[{"name":"main","image":"image:%d"}]}}}}`, s.next())
}

func (s *shop) replacePods() {
	s.withOneOf(s.workloads(s.now), s.replacePodsOf)
}

func (s *shop) replacePodsOf(i id) {
	s.t.Logf("replace the pods of %s", i)
	s.do("DELETE", collection(s.namespace, "pods")+"?labelSelector=app="+i.name(), "")
}

func (s *shop) scale() {
	scalable := slices.DeleteFunc(s.workloads(s.now), func(i id) bool { return i.resource() == "daemonsets" })
	s.withOneOf(scalable, func(i id) {
		replicas := s.now.replicas(i)
		s.patch(i, `{"spec":{"replicas":%d}}`, pick(s, 0, max(0, replicas-1), replicas+1, replicas+1))
	})
}

func (s *shop) edit() {
	n := s.next()
	edits := map[id]string{
		"configmaps/settings":      fmt.Sprintf(`{"data":{"value":"%d"}}`, n),
		"secrets/password":         fmt.Sprintf(`{"stringData":{"value":"%d"}}`, n),
		"widgets/cache":            fmt.Sprintf(`{"spec":{"value":"%d"}}`, n),
		"leases/leader":            fmt.Sprintf(`{"spec":{"holderIdentity":"%d"}}`, n),
		"services/web":             `{"spec":{"selector":{"app":"api"}}}`,
		"services/api":             fmt.Sprintf(`{"spec":{"ports":[{"port":80,"targetPort":%d}]}}`, 8000+n),
		"endpoints/external":       "{" + externalSubsets(n) + "}",
		"cronjobs/report":          `{"spec":{"suspend":true}}`,
		"poddisruptionbudgets/web": `{"spec":{"minAvailable":2}}`,
		"resourcequotas/pods":      fmt.Sprintf(`{"spec":{"hard":{"pods":"%d"}}}`, 100+n),
	}

	editable := slices.DeleteFunc(s.now.ids(), func(i id) bool { return edits[i] == "" })
	for range 3 {
		s.withOneOf(editable, func(i id) { s.patch(i, "%s", edits[i]) })
	}
}

func (s *shop) deleteWorkload() {
	s.withOneOf(s.workloads(s.now), func(i id) { s.delete(i, pick(s, "Background", "Background", "Foreground", "Orphan")) })
}

func (s *shop) deleteObject() {
	s.withOneOf(s.ownerless(), func(i id) { s.delete(i, "Background") })
}

// recreate deletes an object, and creates it again from its first manifest.
func (s *shop) recreate() {
	s.withOneOf(s.ownerless(), func(i id) {
		s.delete(i, "Background")
		s.settle()
		s.t.Logf("create %s again", i)
		s.create(s.namespace, i.resource(), "%s", s.declared[i])
	})
}

func (s *shop) add() {
	name := fmt.Sprint("new-", s.next())
	resource := pick(s, "configmaps", "deployments", claims)
	s.t.Logf("create %s/%s", resource, name)

	switch i := id(resource + "/" + name); resource {
	case "deployments":
		s.declareDeployment(name, 1, 0)
	case claims:
		s.declare(i, "", "%s", s.claimFields())
	default:
		s.declare(i, "", "")
	}
}

// deleteDependent deletes objects that a controller creates again.
func (s *shop) deleteDependent() {
	url := pick(s,
		collection(s.namespace, "replicasets")+"?labelSelector=app=web",
		collection(s.namespace, "controllerrevisions")+"?labelSelector=app=db",
		id("endpoints/web").url(s.namespace))
	s.t.Logf("delete %s", url)
	if s.now["services/web"] != nil || !strings.Contains(url, "/endpoints/") {
		s.do("DELETE", url, "")
	}
}

// replaceClaim gives the last pod of the StatefulSet an empty volume.
func (s *shop) replaceClaim() {
	const db = "statefulsets/db"
	if s.now[db] == nil || s.now.replicas(db) == 0 {
		return
	}

	last := s.now.replicas(db) - 1
	s.patch(db, `{"spec":{"replicas":%d}}`, last)
	s.settle()
	if claim := id(fmt.Sprint(claims, "/data-db-", last)); s.now[claim] != nil {
		s.delete(claim, "Background")
		s.settle()
	}
	s.patch(db, `{"spec":{"replicas":%d}}`, last+1)
}

// runCronJob does what kubectl create job --from does, because a schedule would make a seed depend on the time.
func (s *shop) runCronJob() {
	cronJob := s.now["cronjobs/report"]
	if cronJob == nil {
		return
	}

	s.t.Log("run cronjobs/report")
	s.create(s.namespace, "jobs", `{"metadata":{"name":"report-%d",
		"ownerReferences":[{"apiVersion":"batch/v1","kind":"CronJob","name":"report","uid":%q,"controller":true}]},"spec":{%s}}`,
		s.next(), cronJob.Metadata.UID, template("report", finishingImage, "Never"))
}

func (s *shop) finishJob() {
	for _, pod := range s.now.readyPods("worker") {
		s.t.Log("finish jobs/worker")
		s.do("PATCH", id("pods/"+pod.Metadata.Name).url(s.namespace)+"/status", fmt.Sprintf(podSucceeded, pod.Metadata.UID))
	}
}

func (s *shop) deleteNamespace() {
	s.t.Log("delete the namespace")
	s.do("DELETE", core+"/namespaces/"+s.namespace, "")
	s.awaitGone(core + "/namespaces/" + s.namespace)
	s.settle()
}

// replaceOnePodOfEach gives every controller a reason to act. A Deployment's pod first loses its label, which makes
// the garbage collector look up the owner of its ReplicaSet.
func (s *shop) replaceOnePodOfEach() {
	for _, i := range s.workloads(s.now) {
		pods := s.now.readyPods(i.name())
		if len(pods) == 0 {
			continue
		}

		url := id("pods/" + pods[0].Metadata.Name).url(s.namespace)
		if i.resource() == "deployments" {
			s.do("PATCH", url, `{"metadata":{"labels":{"app":null}}}`)
		} else {
			s.do("DELETE", url, "")
		}
	}
}
