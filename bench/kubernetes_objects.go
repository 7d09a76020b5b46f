package main

import (
	"context"
	"fmt"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The fill of a cluster: transactions of at most this many puts and bytes, from this many clients.
const (
	fillPuts    = 100
	fillBytes   = 1 << 20
	fillClients = 4
)

// newPod returns a pod that is not created yet.
func (l *kubeLoad) newPod() *storedObject {
	return &storedObject{key: fmt.Sprintf("%spods/default/web-7c9fd4b6c5-%08x", registry, l.created.Add(1))}
}

// newEvent returns an event about a pod.
func (l *kubeLoad) newEvent(pod *storedObject) *storedObject {
	return &storedObject{key: fmt.Sprintf("%sevents/default/%s.%016x", registry, pod.key[len(registry+"pods/default/"):], l.created.Add(1))}
}

// fill creates all objects that exist before the load. Their sizes are those of the recorded
// updates.
func (l *kubeLoad) fill(ctx context.Context) error {
	objects := map[string][]*storedObject{} // by resource
	for i := range l.nodes {
		objects["leases"] = append(objects["leases"], &storedObject{key: registry + "leases/kube-node-lease/" + nodeName(i)})
		objects["minions"] = append(objects["minions"], &storedObject{key: registry + "minions/" + nodeName(i)})
		for range podsPerNode {
			objects["pods"] = append(objects["pods"], l.newPod())
		}
	}

	l.leases = objects["leases"]
	l.status = objects["minions"]
	l.pods = make(chan *storedObject, 4*podsPerNode*l.nodes+maxInFlight)
	for _, p := range objects["pods"] {
		l.pods <- p
	}

	sizes := map[string]sizes{}
	for _, cause := range []string{causeRenewal, causeReport, causePod} {
		for _, row := range l.recorded.Causes[cause] {
			for _, resource := range row.Resources {
				if len(row.Bytes) > 0 {
					sizes[resource] = row.Bytes
				}
				if objects[resource] != nil || resource == "events" {
					continue
				}
				for i := range max(1, sharedObjects*l.nodes/100) {
					l.shared[resource] = append(l.shared[resource], &storedObject{key: fmt.Sprintf("%s%s/default/web-%05d", registry, resource, i)})
				}
				objects[resource] = l.shared[resource]
			}
		}
	}

	return l.put(ctx, objects, sizes)
}

// put creates objects, many in one transaction.
func (l *kubeLoad) put(ctx context.Context, objects map[string][]*storedObject, of map[string]sizes) error {
	client, err := clientv3.New(l.clientConfig())
	if err != nil {
		return err
	}
	defer client.Close()

	batches := make(chan []*storedObject)
	sizeOf := func(o *storedObject) sizes { return of[resourceOf([]byte(o.key))] }
	errs := make([]error, fillClients)
	var wg sync.WaitGroup
	for i := range fillClients {
		wg.Go(func() {
			for batch := range batches {
				if errs[i] != nil {
					continue
				}

				var puts []clientv3.Op
				for _, o := range batch {
					puts = append(puts, clientv3.OpPut(o.key, l.value(max(stampLen, sizeOf(o).pick()))))
				}
				resp, err := client.Txn(ctx).Then(puts...).Commit()
				if err != nil {
					errs[i] = err
					continue
				}

				for _, o := range batch {
					o.rev = resp.Header.Revision
				}
			}
		})
	}

	for _, all := range objects {
		for len(all) > 0 {
			n := fillPuts
			if s := sizeOf(all[0]); len(s) > 0 {
				n = min(n, fillBytes/s[len(s)-1])
			}
			n = min(n, len(all))
			batches <- all[:n]
			all = all[n:]
		}
	}
	close(batches)
	wg.Wait()

	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
