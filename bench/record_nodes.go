package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// How much is recorded.
const (
	recordedNodes   = 50
	recordedReports = 5 // of each node
	recordedPods    = 500
	recordedReads   = 50
)

// The times of kubelet. renewInterval is a quarter of the 40 seconds that a lease lasts; reportInterval
// is for a node whose status has not changed.
const (
	renewInterval  = 10 * time.Second
	reportInterval = 5 * time.Minute
)

// each calls do with 0 to n-1, 20 at a time.
func each(n int, do func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	slots := make(chan bool, 20)
	for i := range n {
		wg.Go(func() {
			slots <- true
			errs[i] = do(i)
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// nodeName returns the name of the i-th node.
func nodeName(i int) string { return fmt.Sprintf("node-%05d", i) }

const leasesPath = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"

// leaseOf returns the lease of a node, renewed at present. version is that of the last renewal.
func leaseOf(i int, uid, version string) string {
	return fmt.Sprintf(`{"apiVersion":"coordination.k8s.io/v1","kind":"Lease","metadata":{"name":%q,"namespace":"kube-node-lease","resourceVersion":%q,
	"ownerReferences":[{"apiVersion":"v1","kind":"Node","name":%[1]q,"uid":%[3]q}]},
	"spec":{"holderIdentity":%[1]q,"leaseDurationSeconds":40,"renewTime":%[4]q}}`, nodeName(i), version, uid, time.Now().UTC().Format("2006-01-02T15:04:05.000000Z"))
}

// object is the part that all objects of Kubernetes have in common.
type object struct {
	Metadata struct{ Name, UID, ResourceVersion, DeletionTimestamp string }
}

// addNodes registers the nodes, as kubelet does at its start.
func (p *controlPlane) addNodes(ctx context.Context) error {
	return each(recordedNodes, func(i int) error {
		node := &p.nodes[i]
		if err := p.api.do(ctx, "POST", "/api/v1/nodes", fmt.Sprintf(`{"apiVersion":"v1","kind":"Node","metadata":{"name":%q,"labels":{
		"kubernetes.io/hostname":%[1]q,"kubernetes.io/arch":"amd64","kubernetes.io/os":"linux","node.kubernetes.io/instance-type":"n2-standard-16",
		"topology.kubernetes.io/region":"region-1","topology.kubernetes.io/zone":"region-1-a"}}}`, nodeName(i)), node); err != nil {
			return err
		}
		if err := p.api.do(ctx, "PATCH", "/api/v1/nodes/"+nodeName(i)+"/status", nodeStatus(i, time.Now()), nil); err != nil {
			return err
		}
		return p.api.do(ctx, "POST", leasesPath, leaseOf(i, node.Metadata.UID, ""), &p.leases[i])
	})
}

// nodeStatus has 50 images, as many as kubelet reports.
func nodeStatus(i int, at time.Time) string {
	now := at.UTC().Format(time.RFC3339)
	var conditions, images []string
	for _, c := range [][4]string{
		{"MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"},
		{"DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"},
		{"PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"},
		{"Ready", "True", "KubeletReady", "kubelet is posting ready status"},
	} {
		conditions = append(conditions, fmt.Sprintf(`{"type":%q,"status":%q,"reason":%q,"message":%q,"lastHeartbeatTime":%q,"lastTransitionTime":%q}`, c[0], c[1], c[2], c[3], now, "2026-01-01T00:00:00Z"))
	}

	for n := range 50 {
		images = append(images, fmt.Sprintf(`{"names":["registry.example.com/team-%d/service-%02d@sha256:%064x","registry.example.com/team-%[1]d/service-%02[2]d:v1.%[2]d.0"],"sizeBytes":%d}`, n%7, n, n*i, 50_000_000+n))
	}

	resources := `{"cpu":"16","memory":"65843596Ki","pods":"110","ephemeral-storage":"203056560Ki","hugepages-1Gi":"0","hugepages-2Mi":"0"}`
	return fmt.Sprintf(`{"status":{"capacity":%s,"allocatable":%[1]s,"conditions":[%s],"images":[%s],
	"addresses":[{"type":"InternalIP","address":"10.%d.%d.%d"},{"type":"Hostname","address":%q}],"daemonEndpoints":{"kubeletEndpoint":{"Port":10250}},
	"nodeInfo":{"machineID":"%032x","systemUUID":"%032[8]x","bootID":"%032[8]x","kernelVersion":"6.12.0","osImage":"Debian GNU/Linux 13 (trixie)","containerRuntimeVersion":"containerd://2.1.4","kubeletVersion":"v1.34.3","kubeProxyVersion":"v1.34.3","operatingSystem":"linux","architecture":"amd64"}}}`,
		resources, strings.Join(conditions, ","), strings.Join(images, ","), i>>16, i>>8&255, i&255, nodeName(i), i)
}

// nodeHeartbeats are nodes that renew their leases in time.
type nodeHeartbeats struct {
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	renewed atomic.Int64
}

// startHeartbeats starts to renew the nodes' leases. The caller must close the result.
func (p *controlPlane) startHeartbeats(ctx context.Context) *nodeHeartbeats {
	ctx, cancel := context.WithCancel(ctx)
	h := &nodeHeartbeats{cancel: cancel}
	for i := range recordedNodes {
		h.wg.Go(func() {
			lease := p.leases[i]
			for pause(ctx, renewInterval) == nil {
				err := p.api.do(ctx, "PUT", leasesPath+"/"+nodeName(i), leaseOf(i, p.nodes[i].Metadata.UID, lease.Metadata.ResourceVersion), &lease)
				if err != nil {
					continue // the API server starts again; kubelet retries too
				}
				h.renewed.Add(1)
			}
		})
	}
	return h
}

func (h *nodeHeartbeats) close() {
	h.cancel()
	h.wg.Wait()
}

// reportNodes lets each node report its status, at times as far apart as in a real cluster.
func (p *controlPlane) reportNodes(ctx context.Context) error {
	return each(recordedNodes, func(i int) error {
		for turn := range recordedReports {
			path := "/api/v1/nodes/" + nodeName(i)
			if err := p.api.do(ctx, "GET", path+"?resourceVersion=0", "", nil); err != nil {
				return err
			}
			if err := p.api.do(ctx, "PATCH", path+"/status", nodeStatus(i, time.Now().Add(time.Duration(turn)*reportInterval)), nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// readPods lists pods as clients do that want the newest state.
func (p *controlPlane) readPods(ctx context.Context) error {
	for range recordedReads {
		if err := p.api.do(ctx, "GET", podsPath+"?limit=500", "", nil); err != nil {
			return err
		}
	}
	return nil
}
