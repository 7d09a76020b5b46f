package transfer

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The output of etcdctl get -w json is a RangeResponse without its empty fields:
//
//	{"header": {"cluster_id": 1, ...}, "kvs": [{"key": BASE64, "value": BASE64, ...}], "more": true, "count": 9}
const (
	etcdHeader  = "header/"
	etcdEntries = "kvs"
)

// etcdFields are the fields of that response, and of the one that etcdctl del prints.
var etcdFields = []string{
	"header/cluster_id", "header/member_id", "header/revision", "header/raft_term", etcdEntries, "more", "count", "deleted", "prev_kvs",
}

// isEtcdResponse reports whether the values are nothing but the fields of such a response.
func (s *Set) isEtcdResponse() bool {
	for name := range s.Values {
		if !slices.Contains(etcdFields, name) {
			return false
		}
	}
	return s.nestedHeader && s.Values["header/cluster_id"] != "" && s.Values["header/member_id"] != ""
}

func isEtcdEntry(item []byte) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(item, &fields) == nil && fields["key"] != nil && fields["mod_revision"] != nil
}

// An etcdDump collects the entries of a response.
type etcdDump struct {
	keys      *Set
	entries   int
	hasValues bool
}

func (d *etcdDump) add(item []byte) error {
	var e struct {
		Key, Value []byte
		Lease      json.Number // the HTTP gateway quotes it, and jq may round it
	}
	d.entries++
	if json.Unmarshal(item, &e) != nil || len(e.Key) == 0 {
		return fmt.Errorf("entry %d of the etcdctl dump is invalid: its key and value must be in base64", d.entries)
	}

	d.hasValues = d.hasValues || len(e.Value) > 0
	key := string(e.Key)
	lease := cmp.Or(e.Lease.String(), "0")
	if lease == "0" {
		return d.keys.add(key, string(e.Value))
	}
	return d.keys.addLeased(key, string(e.Value), matchesID(lease, leaseInKey(key)))
}

// matchesID reports whether a JSON number equals id, either exactly or after a program such as jq has rounded it to float64.
func matchesID(number string, id int64) bool {
	spellings := []string{strconv.FormatInt(id, 10), strconv.FormatFloat(float64(id), 'f', -1, 64), strconv.FormatFloat(float64(id), 'e', -1, 64)}
	return slices.Contains(spellings, strings.TrimSuffix(number, ".0"))
}

// replace puts the keys of the dump in the place of s, which has the other fields of the response.
func (d *etcdDump) replace(s *Set) error {
	if !d.hasValues && len(d.keys.Values) > 0 {
		return errors.New("the dump has no values, so it would blank the keys; run etcdctl get again without --keys-only")
	}
	// A filter such as --min-mod-rev does not set more, but count includes what it has removed.
	d.keys.Partial = s.Values["more"] == "true" || s.Values["count"] != strconv.Itoa(d.entries)
	*s = *d.keys
	return nil
}

// addConsulEntry adds an item of the output of consul kv export:
//
//	[{"key": "app/host", "flags": 0, "value": BASE64}]
func (s *Set) addConsulEntry(item []byte) error {
	var e struct {
		Key   string
		Flags json.Number
		Value *[]byte
	}
	err := json.Unmarshal(item, &e)
	if complete := e.Key != "" && e.Flags != "" && e.Value != nil; err != nil || !complete {
		return fmt.Errorf("%w, nor the output of consul kv export: item %d needs a key, flags and a value in base64; if it is another list, %s",
			errNotMap, len(s.Values)+1, putAdvice)
	}
	s.fromConsul = true
	if e.Flags != "0" {
		s.Flagged++
	}
	return s.add(e.Key, string(*e.Value))
}
