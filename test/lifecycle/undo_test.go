//go:build linux

package lifecycle_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
)

// revert makes a mistake under a prefix of its own, and undoes it, while the writers continue.
func (w *world) revert(string) {
	prefix := fmt.Sprint("r", w.newID(), "/")
	w.ctl("", "put", prefix+"changed", "old")
	w.ctl("", "put", prefix+"deleted", "old")
	want, target := w.valuesOf(prefix)
	w.ctl("", "put", prefix+"changed", "new")
	w.ctl("", "put", prefix+"created", "new")
	w.ctl("", "del", prefix+"deleted")
	if out := w.ctl("", "history", "--prefix", prefix); !strings.Contains(out, "deleted "+prefix+"deleted") {
		fail(durable, "the history lacks a deletion:\n%s", out)
	}
	w.ctl("", "revert", "--prefix", prefix, "--to-rev", fmt.Sprint(target), "--yes")
	if got, _ := w.valuesOf(prefix); !maps.Equal(got, want) {
		fail(durable, "after the revert, the keys are %v, want %v", got, want)
	}
}

// valuesOf returns the keys with a prefix, and the current revision.
func (w *world) valuesOf(prefix string) (values map[string]string, revision int64) {
	var response struct {
		Header struct{ Revision int64 }
		Kvs    []struct{ Key, Value []byte }
	}
	out := strings.TrimSpace(w.ctl("", "get", "--prefix", prefix, "-w", "json"))
	must(json.Unmarshal([]byte(out[strings.LastIndex(out, "\n")+1:]), &response)) // warnings may precede it
	values = map[string]string{}
	for _, kv := range response.Kvs {
		values[string(kv.Key)] = string(kv.Value)
	}
	return values, response.Header.Revision
}
