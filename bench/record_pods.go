package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const podsPath = "/api/v1/namespaces/default/pods"

// deployment returns one whose pods have two containers with the usual settings, because the size
// of a pod matters.
func deployment(replicas int) string {
	var containers []string
	for _, name := range []string{"server", "proxy"} {
		var env []string
		for n := range 12 {
			env = append(env, fmt.Sprintf(`{"name":"SETTING_%02d","value":"value of setting %d"}`, n, n))
		}
		env = append(env, `{"name":"POD_NAME","valueFrom":{"fieldRef":{"fieldPath":"metadata.name"}}}`)
		containers = append(containers, fmt.Sprintf(`{"name":%q,"image":"registry.example.com/team/%[1]s:v1.2.3","args":["--listen=:8080","--log-level=info","--config=/etc/%[1]s/config.yaml"],"env":[%[2]s],
		"ports":[{"name":"http-%[1]s","containerPort":8080}],"resources":{"requests":{"cpu":"100m","memory":"64Mi"},"limits":{"memory":"256Mi"}},
		"readinessProbe":{"httpGet":{"path":"/readyz","port":8080}},"livenessProbe":{"httpGet":{"path":"/livez","port":8080},"initialDelaySeconds":10},
		"volumeMounts":[{"name":"config","mountPath":"/etc/%[1]s"}]}`, name, strings.Join(env, ",")))
	}
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"web","labels":{"app.kubernetes.io/name":"web"}},"spec":{"replicas":%d,
	"selector":{"matchLabels":{"app.kubernetes.io/name":"web"}},"template":{"metadata":{"labels":{"app.kubernetes.io/name":"web","app.kubernetes.io/version":"1.2.3","team":"a"},"annotations":{"prometheus.io/scrape":"true"}},
	"spec":{"containers":[%s],"volumes":[{"name":"config","configMap":{"name":"web"}}]}}}}`, replicas, strings.Join(containers, ","))
}

// service has the endpoints controller follow the pods.
const service = `{"apiVersion":"v1","kind":"Service","metadata":{"name":"web"},"spec":{"selector":{"app.kubernetes.io/name":"web"},"ports":[{"port":80,"targetPort":8080}]}}`

// podResources are what changes because of a pod.
var podResources = []string{"pods", "events", "endpointslices", "replicasets", "deployments", "serviceaccounts"}

// pod has the fields of a Pod that kubelet uses.
type pod struct {
	object
	Spec struct{ NodeName string }
}

// runPods creates pods by a deployment. The scheduler binds them, and kubelet starts them.
func (p *controlPlane) runPods(ctx context.Context) error {
	if err := p.api.do(ctx, "POST", "/api/v1/namespaces/default/services", service, nil); err != nil {
		return err
	}
	if err := p.api.do(ctx, "POST", "/apis/apps/v1/namespaces/default/deployments", deployment(recordedPods), nil); err != nil {
		return err
	}
	if err := p.kubelet(ctx, recordedPods, func(o pod) bool { return o.Spec.NodeName != "" }, p.startPod); err != nil {
		return err
	}
	first, err := pb.NewKVClient(p.store.members[0].conn).Range(ctx, &pb.RangeRequest{Key: []byte(registry + "pods/"), RangeEnd: []byte(registry + "pods0"), Limit: 1})
	if err != nil {
		return err
	}
	p.stored = first.Kvs[0].Value
	return nil
}

// deletePods lets the deployment delete all pods.
func (p *controlPlane) deletePods(ctx context.Context) error {
	if err := p.api.do(ctx, "PATCH", "/apis/apps/v1/namespaces/default/deployments/web", `{"spec":{"replicas":0}}`, nil); err != nil {
		return err
	}
	return p.kubelet(ctx, recordedPods, func(o pod) bool { return o.Metadata.DeletionTimestamp != "" }, p.terminatePod)
}

// kubelet handles each of n pods once, as soon as it is due.
func (p *controlPlane) kubelet(ctx context.Context, n int, due func(pod) bool, handle func(context.Context, pod) error) error {
	seen := map[string]bool{}
	var work sync.WaitGroup
	defer work.Wait()

	for len(seen) < n {
		var list struct{ Items []pod }
		if err := p.api.do(ctx, "GET", podsPath+"?resourceVersion=0", "", &list); err != nil {
			return err
		}

		for _, o := range list.Items {
			if seen[o.Metadata.UID] || !due(o) {
				continue
			}
			seen[o.Metadata.UID] = true
			work.Go(func() {
				if err := handle(ctx, o); err != nil {
					p.fail(err)
				}
			})
		}

		if err := pause(ctx, 200*time.Millisecond); err != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// startPod makes kubelet's requests for a pod that starts.
func (p *controlPlane) startPod(ctx context.Context, o pod) error {
	if err := p.patchPod(ctx, o, "Pending", "ContainerCreating", "False"); err != nil {
		return err
	}
	if err := p.api.do(ctx, "POST", "/api/v1/namespaces/default/serviceaccounts/default/token",
		fmt.Sprintf(`{"spec":{"expirationSeconds":3607,"boundObjectRef":{"kind":"Pod","apiVersion":"v1","name":%q,"uid":%q}}}`, o.Metadata.Name, o.Metadata.UID), nil); err != nil {
		return err
	}

	for _, name := range []string{"server", "proxy"} {
		for _, e := range [][2]string{
			{"Pulled", fmt.Sprintf("Container image %q already present on machine", "registry.example.com/team/"+name+":v1.2.3")},
			{"Created", "Created container: " + name}, {"Started", "Started container " + name},
		} {
			if err := p.event(ctx, o, "spec.containers{"+name+"}", e[0], e[1]); err != nil {
				return err
			}
		}
	}

	if err := p.patchPod(ctx, o, "Running", "", "False"); err != nil {
		return err
	}
	return p.patchPod(ctx, o, "Running", "", "True")
}

// terminatePod makes kubelet's requests for a pod that ends.
func (p *controlPlane) terminatePod(ctx context.Context, o pod) error {
	for _, name := range []string{"server", "proxy"} {
		if err := p.event(ctx, o, "spec.containers{"+name+"}", "Killing", "Stopping container "+name); err != nil {
			return err
		}
	}
	if err := p.patchPod(ctx, o, "Succeeded", "Completed", "False"); err != nil {
		return err
	}
	return p.api.do(ctx, "DELETE", podsPath+"/"+o.Metadata.Name, fmt.Sprintf(`{"gracePeriodSeconds":0,"preconditions":{"uid":%q}}`, o.Metadata.UID), nil)
}

// patchPod reports a pod's status as kubelet does: it reads the pod first.
func (p *controlPlane) patchPod(ctx context.Context, o pod, phase, reason, ready string) error {
	if err := p.api.do(ctx, "GET", podsPath+"/"+o.Metadata.Name, "", nil); err != nil {
		return err
	}

	now := time.Now().UTC().Format(time.RFC3339)
	var conditions, containers []string
	for _, c := range []string{"PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"} {
		status := "True"
		if strings.Contains(c, "Ready") {
			status = ready
		}
		conditions = append(conditions, fmt.Sprintf(`{"type":%q,"status":%q,"lastProbeTime":null,"lastTransitionTime":%q,"observedGeneration":1}`, c, status, now))
	}

	for _, name := range []string{"server", "proxy"} {
		state := fmt.Sprintf(`"state":{"running":{"startedAt":%q}},"containerID":"containerd://%064x","imageID":"registry.example.com/team/%[3]s@sha256:%064[2]x"`, now, len(o.Metadata.Name), name)
		if reason != "" {
			state = fmt.Sprintf(`"state":{"waiting":{"reason":%q}},"imageID":""`, reason)
		}
		containers = append(containers, fmt.Sprintf(`{"name":%q,"image":"registry.example.com/team/%[1]s:v1.2.3","ready":%t,"started":%[2]t,"restartCount":0,"lastState":{},%s}`, name, ready == "True", state))
	}

	address := ""
	if phase == "Running" {
		address = `"podIP":"10.0.0.1","podIPs":[{"ip":"10.0.0.1"}],`
	}
	return p.api.do(ctx, "PATCH", podsPath+"/"+o.Metadata.Name+"/status", fmt.Sprintf(`{"metadata":{"uid":%q},"status":{"phase":%q,%s"hostIP":"10.0.0.2","hostIPs":[{"ip":"10.0.0.2"}],"qosClass":"Burstable","startTime":%q,"conditions":[%s],"containerStatuses":[%s]}}`,
		o.Metadata.UID, phase, address, now, strings.Join(conditions, ","), strings.Join(containers, ",")), nil)
}

// event reports something that happened to a pod.
func (p *controlPlane) event(ctx context.Context, o pod, field, reason, message string) error {
	now := time.Now().UTC()
	return p.api.do(ctx, "POST", "/api/v1/namespaces/default/events", fmt.Sprintf(`{"apiVersion":"v1","kind":"Event","metadata":{"name":"%s.%x","namespace":"default"},
	"involvedObject":{"apiVersion":"v1","kind":"Pod","namespace":"default","name":%[1]q,"uid":%[3]q,"resourceVersion":%[4]q,"fieldPath":%[5]q},
	"reason":%[6]q,"message":%[7]q,"source":{"component":"kubelet","host":%[8]q},"reportingComponent":"kubelet","reportingInstance":%[8]q,"firstTimestamp":%[9]q,"lastTimestamp":%[9]q,"count":1,"type":"Normal","eventTime":null}`,
		o.Metadata.Name, now.UnixNano(), o.Metadata.UID, o.Metadata.ResourceVersion, field, reason, message, o.Spec.NodeName, now.Format(time.RFC3339)), nil)
}
