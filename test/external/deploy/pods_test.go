package deploy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// patience is long, because the machine may be busy.
const patience = 3 * time.Minute

// kubelet runs the chart's containers from the release's image, on hosts of this test.
type kubelet struct {
	t       *testing.T
	net     *network
	dir     string
	binary  string
	image   image
	dns     *clusterDNS
	secrets map[string]map[string][]byte
	http    *http.Client
}

// pod is one that the test started. Its volumes stay when it ends.
type pod struct {
	name, subdomain, addr, space, root string
	labels                             map[string]string
	as                                 identity
	ready                              atomic.Bool // its probes were good
	probe                              func(*probe) error
	stop                               context.CancelFunc
	ended                              chan struct{}
	result                             error // of its last process, once it has ended
}

func newKubelet(t *testing.T) *kubelet {
	t.Helper()
	needRoot(t)
	// The kernel kills a program of testproc when the thread that started it exits. within ends
	// threads, so it must not get this one.
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	k := &kubelet{t: t, net: newNetwork(t), dir: t.TempDir(), dns: &clusterDNS{pods: map[string]*pod{}}, secrets: map[string]map[string][]byte{}}
	if err := os.Chmod(filepath.Dir(k.dir), 0o755); err != nil {
		t.Fatal(err)
	}
	var err error
	k.binary, err = buildBinary()
	k.check(err)
	k.image, err = ownImage()
	k.check(err)
	k.http = &http.Client{Transport: &http.Transport{DialContext: k.net.dial, DisableKeepAlives: true}, Timeout: time.Second}
	serveDNS(t, k.net, k.dns)
	return k
}

// selected reports whether a Service has this pod behind it.
func (p *pod) selected(s *object) bool {
	for key, value := range s.Spec.Selector {
		if p.labels[key] != value {
			return false
		}
	}
	return s.Spec.PublishNotReadyAddresses || p.ready.Load()
}

// lay makes the root directory of a pod: the image, its volumes, and nothing else.
func (k *kubelet) lay(name string, spec podSpec) (root string) {
	k.t.Helper()
	root = filepath.Join(k.dir, name)
	group := spec.identity().fsGroup
	k.check(k.image.lay(root, spec.Containers[0].SecurityContext["readOnlyRootFilesystem"] == true))
	search := fmt.Sprintf("default.svc.%s svc.%[1]s %[1]s", k.dns.zone())
	k.check(os.WriteFile(filepath.Join(root, "etc/resolv.conf"), []byte("nameserver "+hubAddr+"\nsearch "+search+"\noptions ndots:5\n"), 0o644))
	k.check(os.WriteFile(filepath.Join(root, "etc/hosts"), []byte("127.0.0.1 localhost\n"), 0o644))
	for i, e := range spec.Containers[0].Env { // here, because command runs in the pod's goroutine
		if from := e.ValueFrom; from != nil && from.SecretKeyRef.Name != "" {
			spec.Containers[0].Env[i].Value = string(k.secrets[from.SecretKeyRef.Name][from.SecretKeyRef.Key])
		}
	}
	for _, mount := range spec.Containers[0].VolumeMounts {
		at := filepath.Join(root, mount.MountPath)
		k.check(os.MkdirAll(at, 0o755))
		var secret *secretVolume
		for _, v := range spec.Volumes {
			if v.Name == mount.Name {
				secret = v.Secret
			}
		}
		if secret == nil { // a disk
			k.check(os.Chown(at, 0, group))
			k.check(os.Chmod(at, 0o775|os.ModeSetgid))
			continue
		}
		k.check(os.RemoveAll(at))
		k.check(os.Mkdir(at, 0o755))
		for key, text := range k.secrets[secret.SecretName] {
			file := filepath.Join(at, key)
			k.check(os.WriteFile(file, text, 0o600))
			k.check(os.Chown(file, 0, group))
			k.check(os.Chmod(file, os.FileMode(cmp.Or(secret.DefaultMode, 0o644))))
		}
	}
	return root
}

func (k *kubelet) check(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *kubelet) eventually(what string, condition func() error) {
	k.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			k.t.Fatalf("%s: %v", what, err)
		}
	}
}

var reference = regexp.MustCompile(`\$\(([A-Z_]+)\)`)

// command returns the command of a container.
func (k *kubelet) command(ctx context.Context, space, root, name string, spec podSpec, config *object) *exec.Cmd {
	c, env := spec.Containers[0], map[string]string{}
	for _, e := range c.Env {
		switch from := e.ValueFrom; {
		case from == nil || from.SecretKeyRef.Name != "":
			env[e.Name] = e.Value
		case from.FieldRef.FieldPath == "metadata.name":
			env[e.Name] = name
		case from.ConfigMapKeyRef.Name == config.Metadata.Name:
			env[e.Name] = config.Data[from.ConfigMapKeyRef.Key]
		default:
			k.t.Errorf("%s: nobody knows the value of %s", name, e.Name)
		}
	}
	var args []string
	for _, a := range c.Args {
		args = append(args, reference.ReplaceAllStringFunc(a, func(r string) string { return env[r[2:len(r)-1]] }))
	}
	cmd := k.image.chrooted(ctx, []string{"ip", "netns", "exec", space}, root, spec.identity(), k.image.argv(nil, args))
	for key, value := range env {
		cmd.Env = append(cmd.Env, key+"="+value)
	}
	return cmd
}

// exec returns the command of `kubectl exec POD -- conclave ARGS`.
func (k *kubelet) exec(ctx context.Context, space, root string, as identity, args ...string) *exec.Cmd {
	return k.image.chrooted(ctx, []string{"ip", "netns", "exec", space}, root, as, append([]string{"conclave"}, args...))
}

// start runs a pod of the StatefulSet until it is stopped.
func (k *kubelet) start(r *release, ordinal int) *pod {
	k.t.Helper()
	return k.launch(&pod{
		name: fmt.Sprintf("%s-%d", r.set.Metadata.Name, ordinal), subdomain: r.set.Spec.ServiceName, labels: r.set.Spec.Template.Metadata.Labels,
	}, r.set.pod(), r.config)
}

// launch runs a pod: once if it is a Job's, and else anew whenever it ends.
func (k *kubelet) launch(p *pod, spec podSpec, config *object) *pod {
	k.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	p.root, p.as, p.stop, p.ended = k.lay(p.name, spec), spec.identity(), stop, make(chan struct{})
	k.dns.mu.Lock()
	if before := k.dns.pods[p.name]; before != nil {
		p.space, p.addr = before.space, before.addr
	} else {
		p.space, p.addr = k.net.join(k.t, fmt.Sprint(p.name, "-", k.net.pods))
	}
	k.dns.pods[p.name] = p
	k.dns.mu.Unlock()
	container := spec.Containers[0]
	p.probe = func(probe *probe) error {
		for _, port := range container.Ports {
			if port.Name == probe.HTTPGet.Port {
				return k.get(fmt.Sprintf("http://%s:%d%s", p.addr, port.ContainerPort, probe.HTTPGet.Path))
			}
		}
		return fmt.Errorf("the container has no port %s", probe.HTTPGet.Port)
	}
	once := spec.RestartPolicy != "" && spec.RestartPolicy != "Always"
	var log bytes.Buffer
	go func() {
		defer close(p.ended)
		for ctx.Err() == nil {
			cmd := k.command(ctx, p.space, p.root, p.name, spec, config)
			cmd.Stderr = &log
			p.result = cmd.Run()
			fmt.Fprintf(&log, "--- %s ended: %v\n", p.name, p.result)
			if once {
				return
			}
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
		}
	}()
	k.t.Cleanup(func() {
		p.delete()
		if k.t.Failed() {
			k.t.Logf("%s:\n%s", p.name, log.Bytes()[max(0, log.Len()-8000):])
		}
	})
	return p
}

// delete stops the pod and waits until it has ended.
func (p *pod) delete() {
	p.ready.Store(false)
	p.stop()
	<-p.ended
}

func (k *kubelet) get(url string) error {
	resp, err := k.http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}

// look asks the probes of a pod.
func (p *pod) look(c podContainer) error {
	err := errors.Join(p.probe(c.StartupProbe), p.probe(c.LivenessProbe), p.probe(c.ReadinessProbe))
	p.ready.Store(err == nil)
	return err
}

// await waits until all probes of pods are good.
func (k *kubelet) await(r *release, pods ...*pod) {
	k.t.Helper()
	for _, p := range pods {
		for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
			err := p.look(r.set.pod().Containers[0])
			if err == nil {
				break
			}
			if time.Now().After(deadline) {
				k.t.Fatalf("%s: %v", p.name, err)
			}
		}
	}
}

// run runs a pod that ends, and returns what it said.
func (k *kubelet) run(r *release, name string, spec podSpec) string {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), patience)
	defer cancel()
	out, err := k.command(ctx, k.net.hub, k.lay(name, spec), name, spec, r.config).CombinedOutput()
	if err != nil {
		k.t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

// inside runs a command in a pod, as kubectl exec does.
func (k *kubelet) inside(p *pod, line string) []byte {
	k.t.Helper()
	var problems bytes.Buffer
	cmd := k.exec(k.t.Context(), p.space, p.root, cmp.Or(p.as, k.image.user()), strings.Fields(line)...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		k.t.Fatalf("%s: %v\n%s%s", line, err, out, &problems)
	}
	return out
}
