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

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/server/auditsearch"
)

var updateMethods = flag.Bool("update-methods", false, "rewrite testdata/methods.txt")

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
	text := fmt.Sprintf("%s kind=%q class=%d metric=%q %v", name, auditsearch.KindOf(name), classOfPath(name), requestTypes[name],
		trueKeys(map[string]bool{
			"blocking": mayBlock(name), "listing": isListing(name), "authorizes-itself": authorizesItself(name),
			"for-old-clients": slices.Contains(readOnlyPKI, name),
		}))

	for depth, label := range []string{"empty", "full"} {
		req := sampleMessage(t, d.Input(), 3*depth)
		var atAdmission any
		if !d.IsStreamingClient() && !d.IsStreamingServer() {
			atAdmission = req
		}

		r := audit.Record{Target: targetOf(req)}
		recordResponse(&r, sampleMessage(t, d.Output(), 3*depth))
		text += fmt.Sprintf("\n  %s: served=%v level=%s%s", label, servingStates(name, atAdmission), auditLevel(name, req), describeTarget(r.Target))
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
func servingStates(name string, req any) []string {
	ready := make(chan struct{})
	close(ready)
	serves := func(i *interceptor) bool { return i.checkCanServe(name, req) == nil }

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
