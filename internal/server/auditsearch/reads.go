package auditsearch

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-kv/conclave/audit"
)

// isForReads reports whether the query selects requests that only --audit-level all records. A query without a
// method, key or user merely lists what was logged.
func (q *query) isForReads() bool {
	switch {
	case len(q.Kinds) > 0, q.Decision == audit.RefusedRight:
		return false
	case q.Method == "":
		return len(q.Keys.Key) > 0 || q.User != ""
	}

	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := "/" + string(service.FullName()) + "/" + string(service.Methods().Get(j).Name())
				if strings.Contains(method, q.Method) && KindOf(method) == "" && ShortMethod(method) != "Auth/Authenticate" {
					return true
				}
			}
		}
	}
	return false
}

// onlyReads reports whether an allowed request of a method shows that reads were logged.
func onlyReads(method string) bool { return ShortMethod(method) == "KV/Range" }
