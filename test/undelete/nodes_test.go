package undelete

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

var nodeNames = []string{"node-a", "node-b"}

// podStartup is how long a pod takes to become ready.
const podStartup = 300 * time.Millisecond

// finishingImage is the image of pods that succeed at once.
const finishingImage = "finishes"

// nodes stands in for the scheduler, the kubelets and a volume provisioner. It also counts ready pods.
type nodes struct {
	c       *cluster
	running sync.WaitGroup

	mu     sync.Mutex
	lastIP netip.Addr
	pods   map[string]map[string]*runningPod // by namespace and name
	fewest map[string]map[string]int         // ready pods since resetFewest, by namespace and application
}

type runningPod struct {
	*object
	ip string
}

func startNodes(c *cluster) *nodes {
	for _, name := range nodeNames {
		c.do("POST", core+"/nodes", fmt.Sprintf(`{"metadata":{"name":%q},"status":{"conditions":[{"type":"Ready","status":"True"}]}}`, name))
	}
	for class, policy := range reclaimPolicies {
		c.do("POST", "/apis/storage.k8s.io/v1/storageclasses",
			fmt.Sprintf(`{"metadata":{"name":%q},"provisioner":"disk.example.com","reclaimPolicy":%q}`, class, policy))
	}

	n := &nodes{c: c, lastIP: netip.MustParseAddr("10.244.0.0"), pods: map[string]map[string]*runningPod{}, fewest: map[string]map[string]int{}}
	n.running.Go(func() { n.watch("pods", n.onPod) })
	n.running.Go(func() { n.watch(claims, n.onClaim) })
	n.running.Go(func() { n.watch(volumes, n.onVolume) })
	c.t.Cleanup(n.running.Wait)
	return n
}

// watch passes each event of a resource to handle, until the test ends.
func (n *nodes) watch(resource string, handle func(o *object, deleted bool)) {
	ctx := n.c.t.Context()
	version := ""
	for ctx.Err() == nil {
		body, err := n.c.open(ctx, "GET", core+"/"+resource+"?watch=true&resourceVersion="+version, "")
		if err != nil {
			n.fail(err)
			return
		}

		for events := json.NewDecoder(body); ; {
			var event struct {
				Type   string
				Object object
			}
			err := events.Decode(&event)
			if event.Type == "ERROR" {
				n.fail(fmt.Errorf("the watch of %s cannot continue at version %s", resource, version))
				body.Close()
				return
			}
			if err != nil {
				break
			}
			version = event.Object.Metadata.ResourceVersion
			handle(&event.Object, event.Type == "DELETED")
		}
		body.Close()
	}
}

func (n *nodes) fail(err error) {
	if n.c.t.Context().Err() == nil {
		n.c.t.Errorf("the stand-in for the nodes: %v", err)
	}
}

// send sends a request after a delay, and does not wait for it. The object may be gone or replaced by then.
func (n *nodes) send(delay time.Duration, method, path, format string, args ...any) {
	n.running.Go(func() {
		time.Sleep(delay)
		_, err := n.c.try(method, path, fmt.Sprintf(format, args...))
		outdated := hasStatus(err, http.StatusNotFound, http.StatusConflict, http.StatusUnprocessableEntity, http.StatusForbidden)
		if err != nil && !outdated {
			n.fail(err)
		}
	})
}

func (n *nodes) onPod(pod *object, deleted bool) {
	ip := n.record(pod, deleted)
	m := pod.Metadata
	url := collection(m.Namespace, "pods") + "/" + m.Name

	switch {
	case deleted:
	case m.DeletionTimestamp != "":
		n.send(0, "DELETE", url, `{"gracePeriodSeconds":0,"preconditions":{"uid":%q}}`, m.UID)
	case pod.Spec.NodeName == "":
		n.send(0, "POST", url+"/binding", `{"metadata":{"name":%q,"uid":%q},"target":{"name":%q}}`, m.Name, m.UID, nodeFor(pod))
	case pod.Status.Phase == "Succeeded":
	case pod.Spec.Containers[0].Image == finishingImage:
		n.send(podStartup, "PATCH", url+"/status", podSucceeded, m.UID)
	case pod.Status.PodIP != ip || !pod.ready():
		n.send(podStartup, "PATCH", url+"/status", podRunning, m.UID, ip)
	}
}

const (
	podRunning = `{"metadata":{"uid":%q},
		"status":{"phase":"Running","podIP":%[2]q,"podIPs":[{"ip":%[2]q}],"conditions":[{"type":"Ready","status":"True"}]}}`
	podSucceeded = `{"metadata":{"uid":%q},"status":{"phase":"Succeeded","conditions":[{"type":"Ready","status":"False"}]}}`
)

// nodeFor returns the node that a DaemonSet has chosen, or else the first one.
func nodeFor(pod *object) string {
	if terms := pod.Spec.Affinity.NodeAffinity.Required.NodeSelectorTerms; len(terms) > 0 {
		return terms[0].MatchFields[0].Values[0]
	}
	return nodeNames[0]
}

// record notes an event of a pod, and returns its address. A pod that returns after a deletion gets a new one.
func (n *nodes) record(pod *object, deleted bool) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := pod.Metadata
	if n.pods[m.Namespace] == nil {
		n.pods[m.Namespace] = map[string]*runningPod{}
	}
	pods := n.pods[m.Namespace]

	known := pods[m.Name]
	if known == nil || known.Metadata.UID != m.UID {
		n.lastIP = n.lastIP.Next()
		known = &runningPod{ip: n.lastIP.String()}
	}
	known.object = pod
	pods[m.Name] = known
	if deleted {
		delete(pods, m.Name)
	}

	ready := n.countReady(m.Namespace)
	for app, fewest := range n.fewest[m.Namespace] {
		n.fewest[m.Namespace][app] = min(fewest, ready[app])
	}
	return known.ip
}

func (n *nodes) countReady(namespace string) map[string]int {
	ready := map[string]int{}
	for _, pod := range n.pods[namespace] {
		if pod.ready() {
			ready[pod.app()]++
		}
	}
	return ready
}

// resetFewest returns the lowest number of ready pods that each application has had since the last call.
func (n *nodes) resetFewest(namespace string) map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	fewest := n.fewest[namespace]
	n.fewest[namespace] = n.countReady(namespace)
	return fewest
}

// reclaimPolicies has the policy of each storage class.
var reclaimPolicies = map[string]string{"retain": "Retain", "delete": "Delete"}

func (n *nodes) onClaim(claim *object, deleted bool) {
	if deleted || claim.Spec.VolumeName != "" {
		return
	}

	m := claim.Metadata
	class := claim.Spec.StorageClassName
	n.send(0, "POST", core+"/"+volumes, `{"metadata":{"name":"pvc-%[1]s","labels":{"namespace":%[2]q},
		"annotations":{"pv.kubernetes.io/provisioned-by":"disk.example.com"}},
		"spec":{"claimRef":{"kind":"PersistentVolumeClaim","uid":%[1]q,"namespace":%[2]q,"name":%[3]q},
		"storageClassName":%[4]q,"persistentVolumeReclaimPolicy":%[5]q,"capacity":{"storage":"1Gi"},"accessModes":["ReadWriteOnce"],
		"csi":{"driver":"disk.example.com","volumeHandle":%[1]q}}}`, m.UID, m.Namespace, m.Name, class, reclaimPolicies[class])
}

func (n *nodes) onVolume(volume *object, deleted bool) {
	if !deleted && awaitsDeletion(volume) {
		n.send(0, "DELETE", core+"/"+volumes+"/"+volume.Metadata.Name, "")
	}
}

func awaitsDeletion(volume *object) bool {
	return volume.Status.Phase == "Released" && volume.Spec.PersistentVolumeReclaimPolicy == "Delete"
}
