package main

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

func TestAPI_everyRPCIsMeasuredOrLeftOut(t *testing.T) {
	named := map[string]bool{}
	for _, row := range apiRows {
		for rpc := range strings.FieldsSeq(row.rpcs) {
			named[rpc] = true
		}
	}

	for _, l := range unmeasuredRPCs {
		for rpc := range strings.FieldsSeq(l.rpcs) {
			if named[rpc] || l.reason == "" {
				t.Errorf("%s is left out, but is also measured or has no reason", rpc)
			}
			named[rpc] = true
		}
	}

	for _, name := range []protoreflect.FullName{"etcdserverpb", "v3lockpb", "v3electionpb"} {
		protoregistry.GlobalFiles.RangeFilesByPackage(name, func(file protoreflect.FileDescriptor) bool {
			for s := range file.Services().Len() {
				methods := file.Services().Get(s).Methods()
				for m := range methods.Len() {
					rpc := methods.Get(m)
					if !named[string(rpc.Name())] {
						t.Errorf("%s is not measured: add it to apiRows, or to unmeasuredRPCs with a reason", rpc.FullName())
					}
					delete(named, string(rpc.Name()))
				}
			}
			return true
		})
	}

	for rpc := range named {
		t.Errorf("etcd's API has no method %s", rpc)
	}
}

func TestAPI_chargesAndLosses(t *testing.T) {
	rows := []apiRow{{name: idleRow, description: "none"}, {name: "a", description: "lost", clients: 1, requests: 10}, {name: "b", description: "close", clients: 2, requests: 10}}
	results := map[string]map[string][]cost{}
	for system, used := range map[string][]cost{
		etcdSystem:     {{0, 20, 0}, {1, 120, 0}, {1, 120, 10_000}},
		conclaveSystem: {{0, 10, 4000}, {0.5, 210, 44_000}, {1.09, 110, 14_000}},
	} {
		k := &apiCluster{results: map[string][]cost{}}
		for i, row := range rows {
			k.charge(row, used[i], 2)
		}
		results[system] = k.results
	}

	got := apiTable(rows, bothSystems, results)
	for _, want := range []string{
		"| `idle`: none | 0 | 0.00 / 0.00 |  | 10.00 / 5.00 | 0.50 | 0.0 / 2.0 |  |\n",
		"| `a`: lost | 1 | 1.00 / 0.50 | 0.50 | 10.00 / 20.00 | 2.00 | 0.0 / 4.0 |  |\n",
		"10 %:\n\n- `idle`: disk 2.0 kB against almost none\n- `a`: CPU 2.00, disk 4.0 kB against almost none\n\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
