package api

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/auditsearch"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
)

var updateMethods = flag.Bool("update-methods", false, "rewrite testdata/methods.txt")

func TestMethods_everyMethodHasARow(t *testing.T) {
	withoutTarget := map[string]string{
		"Auth/Authenticate": "the name is recorded as the user",
		"Adoption/Adopt":    "the only field is a credential",
		"Relay/Serve":       "the messages are responses to other clients",
		"PKI/RotateCA":      "the sample is not a certificate; see TestAuditTarget_ownCA",
	}

	for name, d := range registeredMethods() {
		m := methods.Lookup(name)
		if m.Effect == "" {
			t.Errorf("%s has no row with an effect in api/methods/table.go", name)
			continue
		}
		if other := methods.LookupShort(name); other != m {
			t.Errorf("an audit search would mistake %s for %s", name, other.Name)
		}

		fields := d.Input().Fields()
		r := audit.Record{Target: m.Target(sampleMessage(t, d.Input(), 3))}
		needsTarget := m.Effect != methods.Read && fields.Len() > 0 && withoutTarget[methods.ShortName(name)] == ""
		if needsTarget && describeTarget(r.Target) == "" {
			t.Errorf("%s is a write without an audit target in api/methods/table.go", name)
		}

		m.AddOutcome(&r, sampleMessage(t, d.Output(), 3))
		previews := fields.ByName("confirmed") != nil || fields.ByName("dry_run") != nil
		recorded := strings.Contains(describeTarget(r.Target), " dry_run=")
		if m.Previews != previews || recorded != previews {
			t.Errorf("%s: a request can be a preview: %t; the row says so: %t; dry_run is recorded: %t", name, previews, m.Previews, recorded)
		}
	}
}

func TestClassOfPath_routes(t *testing.T) {
	for want, paths := range map[admission.Class][]string{
		admission.Short:     {"", "/version", "/v3/kv/put"},
		admission.LongLived: {"/v3/watch", "/v3beta/watch", "/v3/lock/lock", "/v3/election/campaign", "/v3/election/observe"},
		admission.Renewal:   {"/v3/lease/keepalive"},
		admission.Probe:     {"/health", "/readyz", "/v3/maintenance/status", "/v3/cluster/member/list"},
		admission.Scrape:    {"/metrics", "/debug/pprof/heap"},
	} {
		for _, path := range paths {
			if got := classOfPath(path); got != want {
				t.Errorf("%q has class %d, want %d", path, got, want)
			}
		}
	}
}

// The file shows how the server treats an empty and a full request of each method. So a reviewer sees what a
// change to a method does, and that its audit record has no value or password.
func TestMethods_golden(t *testing.T) {
	const file = "testdata/methods.txt"
	registered := registeredMethods()

	var got []string
	for _, name := range slices.Sorted(maps.Keys(registered)) {
		got = append(got, describeMethod(t, name, registered[name]))
	}
	if *updateMethods {
		must(t, os.WriteFile(file, []byte(strings.Join(got, "\n\n")+"\n"), 0o644))
	}

	text, err := os.ReadFile(file)
	must(t, err)
	want := strings.Split(strings.TrimSpace(string(text)), "\n\n")
	for _, method := range got {
		if !slices.Contains(want, method) {
			t.Errorf("%s lacks this; if it is intended, run the test with -update-methods:\n%s", file, method)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s has %d methods, want %d", file, len(want), len(got))
	}
}

// registeredMethods returns the methods of all services in the protobuf registry, by full name.
func registeredMethods() map[string]protoreflect.MethodDescriptor {
	registered := map[string]protoreflect.MethodDescriptor{}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				registered[fmt.Sprintf("/%s/%s", service.FullName(), method.Name())] = method
			}
		}
	}
	return registered
}

func describeMethod(t *testing.T, name string, d protoreflect.MethodDescriptor) string {
	m := methods.Lookup(name)
	text := fmt.Sprintf("%s kind=%q class=%d metric=%q %v", name, auditsearch.KindOf(name), classOfPath(name), m.Metric,
		trueKeys(map[string]bool{
			"blocking": m.Blocking, "listing": m.Listing, "authorizes-itself": m.AuthorizesItself,
			"for-old-clients": d.Parent().Name() == "PKI" && m.Effect == methods.Read,
		}))

	for depth, label := range []string{"empty", "full"} {
		req := sampleMessage(t, d.Input(), 3*depth)
		var atAdmission any
		if !d.IsStreamingClient() && !d.IsStreamingServer() {
			atAdmission = req
		}

		r := audit.Record{Target: m.Target(req)}
		m.AddOutcome(&r, sampleMessage(t, d.Output(), 3*depth))
		text += fmt.Sprintf("\n  %s: served=%v level=%s%s", label, servingStates(m, atAdmission), m.AuditLevel(req), describeTarget(r.Target))
	}
	return text
}

func describeTarget(target audit.Target) (text string) {
	if len(target.Key) > 0 {
		text = fmt.Sprintf(" keys=%s..%s", target.Key, target.End)
	}
	for _, op := range target.Ops {
		text += fmt.Sprintf(" %s", op)
	}
	for _, f := range target.Facts {
		text += fmt.Sprintf(" %s=%v", f.Name, f.Value)
	}
	return text
}

type backendInState struct {
	StatusBackend
	learner, damaged bool
}

func (b backendInState) IsLearner() bool { return b.learner }
func (b backendInState) Damaged() bool   { return b.damaged }

// servingStates returns the unusual states in which a member serves a request.
func servingStates(m *methods.Method, req any) []string {
	ready := make(chan struct{})
	close(ready)
	serves := func(i *interceptor) bool { return i.checkCanServe(m, req) == nil }

	return trueKeys(map[string]bool{
		"starting": serves(&interceptor{ready: make(chan struct{}), backend: backendInState{}}),
		"learner":  serves(&interceptor{ready: ready, backend: backendInState{learner: true}}),
		"replica":  serves(&interceptor{ready: ready, backend: backendInState{learner: true}, readReplica: true}),
		"damaged":  serves(&interceptor{ready: ready, backend: backendInState{damaged: true}}),
	})
}

func trueKeys(set map[string]bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(key string) bool { return !set[key] })
}

// sampleMessage returns a message whose fields are set, down to a depth. A text is the name of its field in capitals.
func sampleMessage(t *testing.T, d protoreflect.MessageDescriptor, depth int) proto.Message {
	messageType, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	must(t, err)
	m := messageType.New()
	if _, ok := m.Interface().(*pb.WatchRequest); ok { // only creations are recorded
		m = new(pb.WatchCreateRequest).ProtoReflect()
	}
	if depth == 0 {
		return m.Interface()
	}

	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.IsMap():
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(sampleValue(t, f, list.NewElement(), depth))
		default:
			m.Set(f, sampleValue(t, f, m.NewField(f), depth))
		}
	}
	return m.Interface()
}

func sampleValue(t *testing.T, f protoreflect.FieldDescriptor, zero protoreflect.Value, depth int) protoreflect.Value {
	text := strings.ToUpper(string(f.Name()))
	number := 10 + f.Number()

	switch zero.Interface().(type) {
	case protoreflect.Message:
		return protoreflect.ValueOf(sampleMessage(t, f.Message(), depth-1).ProtoReflect())
	case protoreflect.EnumNumber:
		return protoreflect.ValueOfEnum(1)
	case bool:
		return protoreflect.ValueOf(true)
	case string:
		return protoreflect.ValueOf(text)
	case []byte:
		return protoreflect.ValueOf([]byte(text))
	case int64:
		return protoreflect.ValueOf(int64(number))
	case uint64:
		return protoreflect.ValueOf(uint64(number))
	case uint32:
		return protoreflect.ValueOf(uint32(number))
	}
	return zero
}
