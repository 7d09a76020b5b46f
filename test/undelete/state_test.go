package undelete

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	core       = "/api/v1"
	apps       = "/apis/apps/v1"
	batch      = "/apis/batch/v1"
	networking = "/apis/networking.k8s.io/v1"
	rbac       = "/apis/rbac.authorization.k8s.io/v1"

	claims  = "persistentvolumeclaims"
	volumes = "persistentvolumes"
)

// resources has the URL of each resource's API group, and its directory in the store if that is not its name.
var resources = map[string]struct{ group, directory string }{
	"configmaps":             {group: core},
	"controllerrevisions":    {group: apps},
	"cronjobs":               {group: batch},
	"daemonsets":             {group: apps},
	"deployments":            {group: apps},
	"endpoints":              {core, "services/endpoints"},
	"endpointslices":         {group: "/apis/discovery.k8s.io/v1"},
	"ingresses":              {networking, "ingress"},
	"jobs":                   {group: batch},
	"leases":                 {group: "/apis/coordination.k8s.io/v1"},
	claims:                   {group: core},
	"poddisruptionbudgets":   {group: "/apis/policy/v1"},
	"pods":                   {group: core},
	"replicasets":            {group: apps},
	"replicationcontrollers": {core, "controllers"},
	"resourcequotas":         {group: core},
	"rolebindings":           {group: rbac},
	"secrets":                {group: core},
	"serviceaccounts":        {group: core},
	"services":               {core, "services/specs"},
	"statefulsets":           {group: apps},
	"widgets":                {"/apis/example.com/v1", "example.com/widgets"},
}

func collection(namespace, resource string) string {
	return path.Join(resources[resource].group, "namespaces", namespace, resource)
}

// An id names an object of a namespace as RESOURCE/NAME.
type id string

func (i id) resource() string { return path.Dir(string(i)) }
func (i id) name() string     { return path.Base(string(i)) }

func (i id) url(namespace string) string {
	return path.Join(collection(namespace, i.resource()), i.name())
}

func (i id) key(namespace string) string {
	return path.Join("/registry", cmp.Or(resources[i.resource()].directory, i.resource()), namespace, i.name())
}

type metadata struct {
	Name, Namespace, UID, ResourceVersion, DeletionTimestamp string
	Labels, Annotations                                      map[string]string
	OwnerReferences                                          []struct{ UID string }
}

type podSpec struct {
	NodeName   string
	Containers []struct{ Image string }
	Affinity   struct {
		NodeAffinity struct {
			Required struct {
				NodeSelectorTerms []struct{ MatchFields []struct{ Values []string } }
			} `json:"requiredDuringSchedulingIgnoredDuringExecution"`
		}
	}
}

// An object has the fields of all kinds that the test reads.
type object struct {
	Metadata metadata
	Spec     struct {
		podSpec

		Replicas int
		Template struct{ Spec podSpec }
		Strategy struct{ RollingUpdate struct{ MaxUnavailable int } }

		ClusterIP string
		Selector  struct{ App string }
		Ports     []struct{ TargetPort int }

		VolumeName, StorageClassName, PersistentVolumeReclaimPolicy string
		ClaimRef                                                    struct{ Namespace, UID string }
	}
	Status struct {
		Phase, PodIP string
		Conditions   []struct{ Type, Status string }
	}

	Subsets []struct { // of Endpoints
		Addresses []struct{ IP string }
		Ports     []struct{ Port int }
	}
	Ports     []struct{ Port int } // of an EndpointSlice
	Endpoints []struct {
		Addresses  []string
		Conditions struct{ Ready bool }
	}

	raw json.RawMessage
}

func (o *object) app() string { return o.Metadata.Labels["app"] }

func (o *object) is(condition string) bool {
	return slices.Contains(o.Status.Conditions, struct{ Type, Status string }{condition, "True"})
}

func (o *object) ready() bool { return o.is("Ready") && o.Metadata.DeletionTimestamp == "" }

func (o *object) ownedBy(owner *object) bool {
	return slices.Contains(o.Metadata.OwnerReferences, struct{ UID string }{owner.Metadata.UID})
}

// declaration returns the UID of an object, and all that people declare in it. The object may be nil.
func (o *object) declaration() string {
	if o == nil {
		return "missing"
	}
	var fields map[string]any
	if err := json.Unmarshal(o.raw, &fields); err != nil {
		panic(err) // it was decoded before
	}

	m := o.Metadata
	m.ResourceVersion = ""
	m.Annotations = maps.Clone(m.Annotations)
	delete(m.Annotations, "deployment.kubernetes.io/revision")
	fields["metadata"] = m
	delete(fields, "status")

	text, _ := json.Marshal(fields)
	return string(text)
}

func (c *cluster) listURL(url string) (all []*object) {
	c.t.Helper()
	var list struct{ Items []json.RawMessage }
	testkit.Must(c.t, json.Unmarshal(c.do("GET", url, ""), &list))
	for _, item := range list.Items {
		o := &object{raw: item}
		testkit.Must(c.t, json.Unmarshal(item, o))
		all = append(all, o)
	}
	return all
}

func (c *cluster) list(namespace, resource string) []*object {
	c.t.Helper()
	return c.listURL(collection(namespace, resource))
}

// A state has the objects of a namespace, and the volumes that were provisioned for it.
type state map[id]*object

func (c *cluster) state(namespace string) state {
	c.t.Helper()
	s := state{}
	for resource := range resources {
		for _, o := range c.list(namespace, resource) {
			s[id(resource+"/"+o.Metadata.Name)] = o
		}
	}
	for _, o := range c.listURL(core + "/" + volumes + "?labelSelector=namespace=" + namespace) {
		s[id(volumes+"/"+o.Metadata.Name)] = o
	}
	return s
}

// ids returns the sorted objects of some resources, or of all if none is given.
func (s state) ids(resources ...string) []id {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(i id) bool {
		return len(resources) > 0 && !slices.Contains(resources, i.resource())
	})
}

func (s state) uids() map[string]bool {
	all := map[string]bool{}
	for _, o := range s {
		all[o.Metadata.UID] = true
	}
	return all
}

// pods returns the pods of an application, which has the name of its workload.
func (s state) pods(app string) (pods []*object) {
	for _, i := range s.ids("pods") {
		if s[i].app() == app {
			pods = append(pods, s[i])
		}
	}
	return pods
}

func (s state) readyPods(app string) []*object {
	return slices.DeleteFunc(s.pods(app), func(pod *object) bool { return !pod.ready() })
}

func (s state) volumeOf(claim *object) *object {
	return s[id(volumes+"/"+claim.Spec.VolumeName)]
}

// namespaceOf returns the namespace of the object with a key. For other objects, it returns no namespace's name.
func namespaceOf(key string) string {
	if name, ok := strings.CutPrefix(key, "/registry/namespaces/"); ok {
		return name
	}
	return path.Base(path.Dir(key))
}
