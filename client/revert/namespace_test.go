package revert

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/kubernetes"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

const registry = "/registry/"

type fields = map[string]any

// object stores a Kubernetes object as JSON. metadata and spec may be nil.
func (f *fixture) object(key, kind, uid string, metadata, spec fields) {
	f.t.Helper()
	name := kubernetes.ParseKey(key)
	apiVersion := "v1"
	switch {
	case name.Definition() != "":
		apiVersion = "example.com/v1"
	case name.Resource == kubernetes.Definitions:
		apiVersion = "apiextensions.k8s.io/v1"
	case kind == "ReplicaSet", kind == "StatefulSet":
		apiVersion = "apps/v1"
	case kind == "CronJob", kind == "Job":
		apiVersion = "batch/v1"
	}

	all := fields{"name": name.Name, "namespace": name.Namespace, "uid": uid}
	maps.Copy(all, metadata)
	value, err := json.Marshal(fields{"apiVersion": apiVersion, "kind": kind, "metadata": all, "spec": spec})
	f.check(err)
	f.set(registry + key + "=" + string(value))
}

func ownedBy(uids ...string) fields {
	var owners []fields
	for _, uid := range uids {
		owners = append(owners, fields{"uid": uid, "controller": true})
	}
	return fields{"ownerReferences": owners}
}

func (f *fixture) encrypted(keys string) {
	for key := range strings.FieldsSeq(keys) {
		f.set(fmt.Sprintf("%s%s=k8s:enc:%d", registry, key, f.revision()))
	}
}

func (f *fixture) delete(keys string) {
	for key := range strings.FieldsSeq(keys) {
		f.set(registry + key)
	}
}

// clear deletes all objects, and returns the revision before that.
func (f *fixture) clear() int64 {
	before := f.revision()
	next := f.Scan(f.t.Context(), Prefix(registry), before)
	for kv, _ := next(); kv != nil; kv, _ = next() {
		f.set(string(kv.Key))
	}
	return before
}

// planObjects returns a plan, by default for the whole registry, and the keys that it writes.
func (f *fixture) planObjects(target int64, opts Options) (p *Plan, written []string, err error) {
	opts.Keys = cmp.Or(opts.Keys, Prefix(registry))
	opts.Target = f.Scan(f.t.Context(), opts.Keys, target)
	opts.Current = f.revision()
	if opts.Preview == 0 {
		opts.Preview = opts.Current
	}
	opts.Leases = SkipLeased
	opts.OnlyDeleted = opts.OnlyDeleted || opts.Namespace != ""
	opts.Report = func(c Change) error {
		key := strings.TrimPrefix(string(c.Key), registry)
		if c.Skipped != "" {
			f.skipped[key] = c.Skipped
		} else {
			written = append(written, key)
		}
		return nil
	}

	if p, err = f.Plan(f.t.Context(), opts); err == nil {
		f.t.Cleanup(p.Close)
	}
	return p, written, err
}

func (f *fixture) expectWrites(target int64, opts Options, want string) *Plan {
	f.t.Helper()
	p, written, err := f.planObjects(target, opts)
	f.check(err)
	if !slices.Equal(written, strings.Fields(want)) {
		f.t.Errorf("the plan writes\n%v, want\n%v", written, strings.Fields(want))
	}
	return p
}

func (f *fixture) expectWarnings(p *Plan, want map[Concern]string) {
	f.t.Helper()
	got := map[Concern]string{}
	for concern, w := range p.Warnings {
		got[concern] = strings.ReplaceAll(strings.Trim(fmt.Sprintf("%s", w.Keys), "[]"), registry, "")
	}
	if !maps.Equal(got, want) {
		f.t.Errorf("the warnings are %v, want %v", got, want)
	}
}

// withShop runs a test on a cluster with the namespace shop.
func withShop(t *testing.T, test func(*fixture)) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		f.object("namespaces/shop", "Namespace", "shop", nil, nil)
		test(f)
	})
}

var shop = Options{Namespace: "shop"}

func TestNamespace_ownersFirst(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.object("configmaps/shop/shared", "ConfigMap", "shared", ownedBy("widget", "set"), nil)
		f.object("configmaps/shop/x", "ConfigMap", "x", ownedBy("y"), nil)
		f.object("configmaps/shop/y", "ConfigMap", "y", ownedBy("x"), nil)
		f.object("deployments/shop/web", "Deployment", "web", ownedBy("widget"), nil)
		f.object("example.com/widgets/shop/a", "Widget", "widget", nil, nil)
		f.object("pods/shop/bare", "Pod", "bare", nil, nil)
		f.object("pods/shop/web-1-a", "Pod", "pod", ownedBy("set"), nil)
		f.object("replicasets/shop/web-1", "ReplicaSet", "set", ownedBy("web"), nil)
		f.object("serviceaccounts/shop/default", "ServiceAccount", "account", nil, nil)
		f.object("services/endpoints/shop/web", "Endpoints", "endpoints", nil, nil)
		f.object("services/specs/shop/web", "Service", "service", nil, nil)
		f.object("pods/shop-eu/bare", "Pod", "other", nil, nil)

		f.expectWrites(f.clear(), shop, `namespaces/shop serviceaccounts/shop/default
			configmaps/shop/y configmaps/shop/x services/specs/shop/web services/endpoints/shop/web
			example.com/widgets/shop/a deployments/shop/web replicasets/shop/web-1 configmaps/shop/shared
			pods/shop/bare`)
		f.expectSkipped(map[string]Reason{"pods/shop/web-1-a": Controlled})
	})
}

func TestNamespace_encryptedOrder(t *testing.T) {
	withShop(t, func(f *fixture) {
		const want = `example.com/widgets/shop/a persistentvolumeclaims/shop/data serviceaccounts/shop/robot
			deployments/shop/a replicasets/shop/a-1 deployments/shop/b statefulsets/shop/db
			persistentvolumeclaims/shop/my-data-db-0 configmaps/shop/a pods/shop/a-1-debug pods/shop/c-x7k2p`
		f.encrypted(want + " pods/shop/a-1-x7k2p pods/shop/db-0")
		target := f.clear()
		f.encrypted("secrets/other/a") // shows that the API server has the key
		f.expectWrites(target, shop, "namespaces/shop "+want)
		f.expectSkipped(map[string]Reason{"pods/shop/a-1-x7k2p": Controlled, "pods/shop/db-0": Controlled})
	})
}

func TestRevert_objectsOfOneKindShareNoRevision(t *testing.T) {
	for namespace, want := range map[string]string{
		"shop": "namespaces/shop | configmaps/shop/a | configmaps/shop/b | deployments/shop/web replicasets/shop/web-2 | replicasets/shop/web-3 | replicasets/shop/web-1",
		"":     "configmaps/shop/a | configmaps/shop/b | deployments/shop/web | namespaces/shop | replicasets/shop/web-1 | replicasets/shop/web-2 | replicasets/shop/web-3",
	} {
		withShop(t, func(f *fixture) {
			f.object("configmaps/shop/a", "ConfigMap", "a", nil, nil)
			f.object("configmaps/shop/b", "ConfigMap", "b", nil, nil)
			f.object("deployments/shop/web", "Deployment", "web", nil, nil)
			for i, replicas := range []int{0, 2, 0} {
				f.object(fmt.Sprint("replicasets/shop/web-", i+1), "ReplicaSet", fmt.Sprint(i), ownedBy("web"), fields{"replicas": replicas})
			}
			f.expectTransactions(f.clear(), Options{Namespace: namespace}, want)
		})
	}
}

// expectTransactions applies a plan. In want, a bar ends a transaction.
func (f *fixture) expectTransactions(target int64, opts Options, want string) {
	f.t.Helper()
	p, written, err := f.planObjects(target, opts)
	f.check(err)

	var steps []string
	var from int64
	_, err = p.Apply(f.t.Context(), func(done int64) {
		steps = append(steps, strings.Join(written[from:done], " "))
		from = done
	})
	f.check(err)

	want = strings.Join(strings.Fields(want), " ")
	if got := strings.Join(steps, " | "); got != want || !p.Large() {
		f.t.Errorf("the transactions are\n%s, want\n%s", got, want)
	}
}

func TestNamespace_needsFirst(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.object("configmaps/shop/a", "ConfigMap", "config", nil, nil)
		f.object("controllerrevisions/shop/db-1", "ControllerRevision", "revision", ownedBy("db"), nil)
		f.object("example.com/widgets/shop/a", "Widget", "widget", nil, nil)
		f.object("persistentvolumeclaims/shop/logs", "PersistentVolumeClaim", "logs", nil, nil)
		for _, ordinal := range []string{"0", "2", "10"} {
			f.object("persistentvolumeclaims/shop/data-db-"+ordinal, "PersistentVolumeClaim", ordinal, ownedBy("db"), nil)
		}
		f.object("secrets/shop/a", "Secret", "secret", nil, nil)
		f.object("serviceaccounts/shop/robot", "ServiceAccount", "robot", nil, nil)
		f.object("serviceaccounts/shop/operator", "ServiceAccount", "operator", ownedBy("widget"), nil)
		f.object("statefulsets/shop/db", "StatefulSet", "db", nil, nil)
		f.set(registry + `secrets/shop/token={"apiVersion":"v1","kind":"Secret","type":"kubernetes.io/service-account-token",` +
			`"metadata":{"namespace":"shop","name":"token","uid":"token","annotations":{"kubernetes.io/service-account.uid":"operator"}}}`)

		f.expectTransactions(f.clear(), shop, `namespaces/shop | serviceaccounts/shop/robot |
			persistentvolumeclaims/shop/logs | configmaps/shop/a | secrets/shop/a |
			example.com/widgets/shop/a serviceaccounts/shop/operator secrets/shop/token |
			statefulsets/shop/db persistentvolumeclaims/shop/data-db-0 persistentvolumeclaims/shop/data-db-2
			persistentvolumeclaims/shop/data-db-10 controllerrevisions/shop/db-1`)
	})
}

func TestNamespace_recreatedOwner(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.object("deployments/shop/web", "Deployment", "old", nil, nil)
		f.object("replicasets/shop/web-1", "ReplicaSet", "1", ownedBy("old"), nil)
		target := f.revision()
		f.set(registry + "replicasets/shop/web-1")
		f.object("deployments/shop/web", "Deployment", "new", nil, nil)
		f.object("replicasets/shop/web-2", "ReplicaSet", "2", ownedBy("new"), nil)

		f.expectWrites(target, shop, "")
		f.expectSkipped(reasons{"replicasets/shop/web-1": OwnerSkipped})
	})
}

func TestNamespace_whatCannotComeBack(t *testing.T) {
	withShop(t, func(f *fixture) {
		for _, name := range []string{"deleted", "retained", "reused"} {
			f.object("persistentvolumeclaims/shop/"+name, "PersistentVolumeClaim", name, nil, fields{"volumeName": name})
		}
		f.object("services/specs/shop/free", "Service", "free", nil, fields{"clusterIPs": []string{"10.0.0.1"}, "type": "LoadBalancer"})
		f.object("services/specs/shop/taken", "Service", "taken", nil, fields{"clusterIPs": []string{"10.0.0.2"}})
		f.object("example.com/widgets/shop/a", "Widget", "widget", nil, nil)
		f.object("example.com/gadgets/shop/a", "Gadget", "gadget", nil, nil)
		f.object("namespaces/kube-system", "Namespace", "theirs", nil, nil)
		f.encrypted("secrets/shop/a")
		target := f.clear()

		f.object("persistentvolumes/retained", "PersistentVolume", "1", nil, fields{"claimRef": fields{"uid": "retained"}})
		f.object("persistentvolumes/reused", "PersistentVolume", "2", nil, fields{"claimRef": fields{"uid": "other"}})
		f.object("services/specs/other/a", "Service", "3", nil, fields{"clusterIPs": []string{"10.0.0.2"}})
		f.object(kubernetes.Definitions+"/widgets.example.com", "CustomResourceDefinition", "4", nil, fields{"versions": []fields{{"name": "v1"}}})
		f.object("namespaces/kube-system", "Namespace", "ours", nil, nil)
		f.encrypted("secrets/other/a")

		p, _, err := f.planObjects(target, shop)
		f.check(err)
		f.expectWarnings(p, map[Concern]string{
			VolumeGone: "persistentvolumeclaims/shop/deleted persistentvolumeclaims/shop/reused", DefinitionMissing: "example.com/gadgets/shop/a",
			HasOperator:      "example.com/gadgets/shop/a example.com/widgets/shop/a",
			LoadBalancerGone: "services/specs/shop/free", UnknownOwners: "secrets/shop/a",
		})
		f.expectSkipped(reasons{"services/specs/shop/taken": AddressTaken})
		if !p.OtherKubernetes || p.SameKubernetes {
			f.t.Error("the plan has not noticed the other kube-system")
		}
	})
}

func TestNamespace_refusals(t *testing.T) {
	withShop(t, func(f *fixture) {
		expect := func(target int64, opts Options, want error) {
			f.t.Helper()
			if _, _, err := f.planObjects(target, opts); !errors.Is(err, want) {
				f.t.Errorf("the error is %v, want %v", err, want)
			}
		}
		active := f.revision()
		expect(active, Options{Namespace: "shoop"}, ErrNoNamespace)

		f.object("namespaces/shop", "Namespace", "shop", fields{"deletionTimestamp": "2026-01-31T10:42:00Z"}, nil)
		expect(active, shop, ErrTerminating)

		terminating := f.clear()
		expect(terminating, shop, ErrTargetTerminating)
		expect(active, shop, nil)

		f.object("namespaces/shop", "Namespace", "new", nil, nil)
		expect(terminating, shop, nil)
	})
}

func TestNamespace_updatedAfterTheRevert(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.object("deployments/shop/web", "Deployment", "web", nil, nil)
		target := f.clear()
		preview := f.revision()
		_, err := f.expectWrites(target, shop, "namespaces/shop deployments/shop/web").Apply(f.t.Context(), func(int64) {})
		f.check(err)
		f.object("deployments/shop/web", "Deployment", "web", nil, fields{"updated": true})

		if p := f.expectWrites(target, Options{Namespace: "shop", Preview: preview}, ""); p.Already != 2 || !p.Irreversible {
			f.t.Errorf("the resumed revert recognizes %d of its 2 writes; irreversible: %t", p.Already, p.Irreversible)
		}
		f.expectSkipped(map[string]Reason{})
	})
}
