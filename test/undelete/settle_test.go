package undelete

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	// quiet is how long nothing must be written in a namespace before it counts as settled. The Job controller
	// collects events for a second.
	quiet = 1200 * time.Millisecond
	// stuck is how long nothing must be written before a fault counts as permanent. It exceeds the 15 seconds
	// after which the volume controller looks at everything again.
	stuck = 25 * time.Second
)

// A plane is a control plane with all default controllers, and nodes.
type plane struct {
	*cluster
	nodes *nodes

	mu      sync.Mutex
	written map[string]time.Time // the last write in each namespace
}

func startPlane(t *testing.T, store string, encryptSecrets bool) *plane {
	p := &plane{cluster: startStore(t, store), written: map[string]time.Time{}}
	var flags []string
	if encryptSecrets {
		flags = append(flags, p.encryption("secrets", "test"))
	}
	p.startAPIServer(flags...)
	p.defineWidgets()
	p.nodes = startNodes(p.cluster)
	p.restartControllers()

	client := testproc.NewClient(t, clientv3.Config{Endpoints: []string{p.store.ClientURL}})
	var watching sync.WaitGroup
	watching.Go(func() { p.noteWrites(client.Watch(t.Context(), "/registry/", clientv3.WithPrefix())) })
	t.Cleanup(watching.Wait)
	return p
}

func (p *plane) restartControllers() { p.startControllers("*") }

func (p *plane) noteWrites(watch clientv3.WatchChan) {
	for response := range watch {
		for _, event := range response.Events {
			if key := string(event.Kv.Key); !strings.HasPrefix(key, "/registry/events/") {
				p.noteWrite(namespaceOf(key))
			}
		}
	}
	if p.t.Context().Err() == nil {
		p.t.Error("the watch of the store was canceled")
	}
}

func (p *plane) noteWrite(namespace string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.written[namespace] = time.Now()
}

func (p *plane) lastWrite(namespace string) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.written[namespace]
}

// faults collects what is wrong with a state.
type faults []string

func (f *faults) add(format string, args ...any) { *f = append(*f, fmt.Sprintf(format, args...)) }

// trySettle waits until the controllers have nothing left to do, and sets now. It returns what they have left undone.
func (s *shop) trySettle() faults {
	s.plane.noteWrite(s.namespace) // the watch may not have reported the caller's last write yet
	deadline := time.Now().Add(timeout)
	for time.Now().Before(deadline) {
		written := s.plane.lastWrite(s.namespace)
		if remaining := quiet - time.Since(written); remaining > 0 {
			time.Sleep(remaining)
			continue
		}

		isStuck := time.Since(written) > stuck
		s.now = s.state(s.namespace)
		undone := slices.Concat(checkCollected(s.now), s.checkPods(), checkBindings(s.now), checkServices(s.now))
		if s.plane.lastWrite(s.namespace).Equal(written) && (len(undone) == 0 || isStuck) {
			return undone
		}
		time.Sleep(quiet)
	}

	s.t.Fatalf("the controllers still write after %v", timeout)
	return nil
}

// settle is trySettle before the revert, when only the test itself can be at fault.
func (s *shop) settle() {
	s.t.Helper()
	if undone := s.trySettle(); len(undone) > 0 {
		s.t.Fatalf("before the revert:\n%s", strings.Join(undone, "\n"))
	}
}

// checkCollected finds objects that Kubernetes has yet to delete.
func checkCollected(s state) (f faults) {
	uids := s.uids()
	for _, i := range s.ids() {
		m := s[i].Metadata
		hasOwner := slices.ContainsFunc(m.OwnerReferences, func(owner struct{ UID string }) bool { return uids[owner.UID] })
		account := m.Annotations[tokenAccount]
		switch {
		case m.DeletionTimestamp != "":
			f.add("garbage: %s is terminating", i)
		case len(m.OwnerReferences) > 0 && !hasOwner:
			f.add("garbage: the owner of %s is missing", i)
		case account != "" && s[id("serviceaccounts/"+account)] == nil:
			f.add("garbage: the ServiceAccount of %s is missing", i)
		}
	}
	return f
}

// checkPods requires that each workload has exactly the pods that it declares.
func (s *shop) checkPods() (f faults) {
	for _, i := range s.workloads(s.now) {
		var got []string
		for _, pod := range s.now.pods(i.name()) {
			got = append(got, fmt.Sprintf("%s ready=%t", pod.Spec.Containers[0].Image, pod.ready()))
		}
		want := slices.Repeat([]string{s.now[i].Spec.Template.Spec.Containers[0].Image + " ready=true"}, s.now.replicas(i))
		if !slices.Equal(got, want) {
			f.add("pods: %s has %q, want %q", i, got, want)
		}
	}

	for _, i := range s.now.ids("jobs") {
		job := s.now[i]
		runs := slices.ContainsFunc(s.now.readyPods(i.name()), func(pod *object) bool { return pod.ownedBy(job) })
		if runs == job.is("Complete") {
			f.add("pods: %s has a running pod: %t, and the conditions %v", i, runs, job.Status.Conditions)
		}
	}
	return f
}

// checkBindings requires that the phases of claims and volumes are up to date.
func checkBindings(s state) (f faults) {
	claimed := map[string]bool{}
	for _, i := range s.ids(claims) {
		claim := s[i]
		claimed[claim.Metadata.UID] = true
		lost := claim.Spec.VolumeName != "" && s.volumeOf(claim) == nil
		if claim.Status.Phase != "Bound" && !lost {
			f.add("volumes: %s is %s", i, claim.Status.Phase)
		}
	}

	for _, i := range s.ids(volumes) {
		volume := s[i]
		hasClaim := claimed[volume.Spec.ClaimRef.UID]
		if hasClaim != (volume.Status.Phase == "Bound") || awaitsDeletion(volume) {
			f.add("volumes: %s is %s, and has a claim: %t", i, volume.Status.Phase, hasClaim)
		}
	}
	return f
}

// checkServices requires that each Service leads to exactly its ready pods. Without a selector, its Endpoints decide.
func checkServices(s state) (f faults) {
	for _, i := range s.ids("services") {
		spec := s[i].Spec
		endpoints := s.endpointAddresses(i.name())
		want := endpoints
		if spec.Selector.App != "" {
			want = nil
			for _, pod := range s.readyPods(spec.Selector.App) {
				want = append(want, fmt.Sprint(pod.Status.PodIP, ":", spec.Ports[0].TargetPort))
			}
			slices.Sort(want)
		}

		if got := s.sliceAddresses(i.name()); !slices.Equal(got, want) {
			f.add("services: the EndpointSlices of %s lead to %v, want %v", i, got, want)
		}
		if !slices.Equal(endpoints, want) {
			f.add("services: the Endpoints of %s lead to %v, want %v", i, endpoints, want)
		}
	}
	return f
}

func (s state) endpointAddresses(service string) (all []string) {
	endpoints := s[id("endpoints/"+service)]
	if endpoints == nil {
		return nil
	}

	for _, subset := range endpoints.Subsets {
		for _, address := range subset.Addresses {
			all = append(all, fmt.Sprint(address.IP, ":", subset.Ports[0].Port))
		}
	}
	slices.Sort(all)
	return all
}

// sliceAddresses returns each address once, as kube-proxy uses them.
func (s state) sliceAddresses(service string) (all []string) {
	for _, i := range s.ids("endpointslices") {
		slice := s[i]
		for _, endpoint := range slice.Endpoints {
			if slice.Metadata.Labels["kubernetes.io/service-name"] == service && endpoint.Conditions.Ready {
				all = append(all, fmt.Sprint(endpoint.Addresses[0], ":", slice.Ports[0].Port))
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
