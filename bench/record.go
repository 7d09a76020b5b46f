package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// compactInterval is the time between two compactions. The default is five minutes.
const compactInterval = 15 * time.Second

// runRecord records the requests of a real kube-apiserver to its store.
func runRecord(ctx context.Context, args []string) error {
	o, err := parseOptions("record", defaults{systems: conclaveSystem, rounds: 1, duration: 30 * time.Second, more: func(set *flag.FlagSet, o *options) {
		set.StringVar(&o.kubernetes, "kubernetes", ".tools/kubernetes/bin", "directory with kube-apiserver, kube-controller-manager and kube-scheduler")
		set.StringVar(&o.out, "out", "bench/recording.json", "file for the recording; pod.bin is written beside it")
	}}, args)
	if err != nil {
		return err
	}

	return withBench(ctx, o, func(ctx context.Context, b *bench) error {
		k, err := b.startCluster(ctx, conclaveSystem)
		if err != nil {
			return err
		}

		r, err := newRecorder(k.members[0], b.fail)
		if err != nil {
			return err
		}
		defer r.Close()
		p, err := newControlPlane(b, k, r.Addr().String())
		if err != nil {
			return err
		}

		result, err := p.record(ctx, r)
		if err != nil {
			return err
		}

		if err := os.WriteFile(filepath.Join(filepath.Dir(o.out), "pod.bin"), p.stored, 0o644); err != nil {
			return err
		}
		return os.WriteFile(o.out, []byte(result.text()), 0o644)
	})
}

// controlPlane is a control plane of Kubernetes. This process stands for its nodes.
type controlPlane struct {
	*bench
	store         *cluster
	home          string // working directory of the programs
	etcd          string // address of the recorder
	address       string // of the API server
	api           *apiClient
	server        *process
	nodes, leases [recordedNodes]object
	stored        []byte // a running pod, as the store has it
}

// newControlPlane writes the files that the programs need. etcd is the address of their store.
func newControlPlane(b *bench, k *cluster, etcd string) (*controlPlane, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	p := &controlPlane{bench: b, store: k, home: filepath.Join(b.dir, "kubernetes"), etcd: etcd, address: ports[0]}
	if err := os.Mkdir(p.home, 0o700); err != nil {
		return nil, err
	}

	keys := exec.Command("sh", "-c", "openssl genrsa -out sa.key 2048 && openssl rsa -in sa.key -pubout -out sa.pub")
	keys.Dir = p.home
	if out, err := keys.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("generate the service account key: %w: %s", err, out)
	}

	p.api = newAPIClient(p.address)
	config := fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://%s", certificate-authority: %s}}]
users: [{name: u, user: {token: "%s"}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`, p.address, p.file("certs/apiserver.crt"), p.api.token)
	if err := os.WriteFile(p.file("config"), []byte(config), 0o600); err != nil {
		return nil, err
	}
	return p, os.WriteFile(p.file("tokens.csv"), []byte(p.api.token+`,admin,1,"system:masters"`+"\n"), 0o600)
}

func (p *controlPlane) file(name string) string { return filepath.Join(p.home, name) }

// run starts one of Kubernetes' programs. It ends with the cluster.
func (p *controlPlane) run(name string, args ...string) (*process, error) {
	proc, err := startProcess(name, p.file(name+".log"), filepath.Join(p.kubernetes, name), args, p.fail)
	if err == nil {
		p.store.helpers = append(p.store.helpers, proc)
	}
	return proc, err
}

// serve starts the API server, and waits until it is ready.
func (p *controlPlane) serve(ctx context.Context) (err error) {
	_, port, _ := net.SplitHostPort(p.address)
	p.server, err = p.run("kube-apiserver", "--etcd-servers=http://"+p.etcd,
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+p.file("sa.pub"), "--service-account-signing-key-file="+p.file("sa.key"),
		"--service-cluster-ip-range=10.96.0.0/16", "--token-auth-file="+p.file("tokens.csv"), "--authorization-mode=RBAC", "--cert-dir="+p.file("certs"),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--secure-port="+port, "--etcd-compaction-interval="+compactInterval.String())
	if err != nil {
		return err
	}
	return await(ctx, "the API server", func(ctx context.Context) error {
		if err := p.api.trust(p.file("certs/apiserver.crt")); err != nil {
			return err
		}
		return p.api.do(ctx, "GET", "/readyz", "", nil)
	})
}

// startControllers starts the programs that create and bind pods, and waits until pods can be created.
func (p *controlPlane) startControllers(ctx context.Context) error {
	common := []string{"--kubeconfig=" + p.file("config"), "--leader-elect=false", "--secure-port=0"}
	if _, err := p.run("kube-scheduler", common...); err != nil {
		return err
	}
	if _, err := p.run("kube-controller-manager", append(common, "--service-account-private-key-file="+p.file("sa.key"),
		"--controllers=deployment-controller,replicaset-controller,serviceaccount-controller,garbage-collector-controller,endpointslice-controller,node-lifecycle-controller")...); err != nil {
		return err
	}
	return await(ctx, "the service account of pods", func(ctx context.Context) error {
		return p.api.do(ctx, "GET", "/api/v1/namespaces/default/serviceaccounts/default", "", nil)
	})
}

// record reproduces the routine activity of a large cluster, one cause of requests after the
// other.
func (p *controlPlane) record(ctx context.Context, r *recorder) (result recording, err error) {
	result.Causes = map[string][]recorded{}
	note := func(cause string, n int, resources ...string) {
		seen, _ := r.take()
		result.Causes[cause] = summarize(seen, n, resources...)
	}

	for _, start := range []func(context.Context) error{p.serve, p.startControllers, p.addNodes} {
		if err := start(ctx); err != nil {
			return result, err
		}
	}

	nodes := p.startHeartbeats(ctx)
	defer nodes.close()
	if err := pause(ctx, 2*compactInterval); err != nil { // what the programs do at their start is not recorded
		return result, err
	}

	r.take()
	before := nodes.renewed.Load()
	if err := pause(ctx, 2*compactInterval); err != nil {
		return result, err
	}

	seen, _ := r.take()
	result.Causes[causeRenewal] = summarize(seen, int(nodes.renewed.Load()-before), "leases")
	delete(seen, shapeKey{request: reqProgress})
	delete(seen, shapeKey{request: reqStatus})
	result.Causes[causeCompaction] = summarize(seen, 2, "compact_rev_key", "")

	for _, part := range []struct {
		cause     string
		n         int
		run       func(context.Context) error
		resources []string
	}{
		{causeReport, recordedNodes * recordedReports, p.reportNodes, []string{"minions"}},
		{causePod, recordedPods, p.runPods, podResources},
		{causeRead, recordedReads, p.readPods, []string{"pods"}},
		{causeEnd, recordedPods, p.deletePods, podResources},
	} {
		if err := part.run(ctx); err != nil {
			return result, fmt.Errorf("%s: %w", part.cause, err)
		}
		if err := pause(ctx, settleTime); err != nil { // controllers follow
			return result, err
		}
		note(part.cause, part.n, part.resources...)
	}
	return result, p.recordStart(ctx, r, &result)
}

// recordStart starts the API server again. Its objects are there already, as they are when one of
// several starts.
func (p *controlPlane) recordStart(ctx context.Context, r *recorder, result *recording) error {
	p.server.stop()
	r.take()
	if err := p.serve(ctx); err != nil {
		return err
	}
	if err := pause(ctx, settleTime); err != nil {
		return err
	}

	seen, connections := r.take()
	result.Connections = connections
	for key := range seen { // the other programs keep running
		if !slices.Contains([]string{reqGet, reqList, reqCount, reqWatch, reqFollow, reqProgress, reqStatus}, key.request) {
			delete(seen, key)
		}
	}
	result.Causes[causeStart] = summarize(seen, 1)

	var version struct{ GitVersion string }
	err := p.api.do(ctx, "GET", "/version", "", &version)
	result.Version = version.GitVersion
	return err
}
