package api

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-kv/conclave/internal/server/auditsearch"
)

// A search would silently miss a method that changes something and has no kind.
func TestAuditSearch_coversEveryWriteMethod(t *testing.T) {
	exempt := []string{"KV/Txn", "Auth/Authenticate", "Relay/Serve"}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for _, method := range methodsOfFile(file) {
			if strings.HasPrefix(method, "/grpc.") || slices.Contains(exempt, auditsearch.ShortMethod(method)) {
				continue
			}
			if kind := auditsearch.KindOf(method); (kind == "") != readOnlyMethods[method] {
				t.Errorf("%s has the kind %q, but read-only is %v", method, kind, readOnlyMethods[method])
			}
		}
	}
}

func methodsOfFile(file protoreflect.FileDescriptor) (methods []string) {
	for i := range file.Services().Len() {
		service := file.Services().Get(i)
		for j := range service.Methods().Len() {
			methods = append(methods, "/"+string(service.FullName())+"/"+string(service.Methods().Get(j).Name()))
		}
	}
	return methods
}
