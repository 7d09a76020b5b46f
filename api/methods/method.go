package methods

import (
	"strings"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/audit"
)

// An Effect says what a method changes.
type Effect string

// The effects that are kinds of change in an audit search.
const (
	Put     Effect = "put"
	Delete  Effect = "delete"
	Lease   Effect = "lease"
	Access  Effect = "access"
	Cluster Effect = "cluster"
)

// The other effects.
const (
	Read    Effect = "read"    // changes nothing
	Mixed   Effect = "mixed"   // each operation of the request has its own effect
	Session Effect = "session" // admits a client, which is recorded like a write
)

// States is a set of states in which a member serves only some methods.
type States uint8

// The states.
const (
	// Starting is the state of a member that is not ready for clients yet.
	Starting States = 1 << iota
	// Damaged members serve no keys, but do serve the calls that inspect, manage and repair the cluster.
	Damaged
	// Learner members report their state, and serve reads of their own data.
	Learner
	// Replica members are learners that also serve linearizable reads (etcd#14994). The leader does not count
	// them toward the majority that confirms a read.
	Replica
)

// A Method is a row of the table, and must not be modified. The zero value is the safe one: a request is recorded
// as a write, and only a healthy voter serves it.
type Method struct {
	Name   string // such as /etcdserverpb.KV/Put
	Effect Effect
	Metric string // the type in etcd_server_request_duration_seconds, if etcd measures the method

	// Class selects the memory reserve of a call. It also applies to route, a path of the JSON gateway.
	Class admission.Class
	route string

	// Blocking means that other clients decide how long a unary call takes.
	Blocking bool
	// Listing marks a read whose response grows with the number of users, certificates or the like.
	// The member counts responses about keys and leases itself.
	Listing bool
	// AuthorizesItself marks a stream whose handler authorizes and records its requests, because there are many,
	// or because it checks permissions repeatedly.
	AuthorizesItself bool
	// Previews means that a request may only list what it would do. The record of a successful one has dry_run.
	Previews bool

	served    States               // in which every request is served
	servedFor func(req any) States // further states, for some requests

	onlyReads func(req any) bool              // selects the requests that are recorded like reads, despite Effect
	target    func(req any) audit.Target      // nil if the request names nothing
	outcome   func(r *audit.Record, resp any) // nil if the response adds nothing
}

var byShortName, byRoute = indexTable()

// indexTable fills in the names of the rows, and indexes them.
func indexTable() (byShortName, byRoute map[string]*Method) {
	byShortName = map[string]*Method{}
	byRoute = map[string]*Method{}
	for name, m := range table {
		m.Name = name
		byShortName[ShortName(name)] = m
		if m.route != "" {
			byRoute[m.route] = m
		}
	}
	return byShortName, byRoute
}

// Lookup returns the row of a method. For an unknown method, it has only the name.
func Lookup(fullName string) *Method {
	if m, ok := table[fullName]; ok {
		return m
	}
	return &Method{Name: fullName}
}

// LookupShort is like Lookup, but ignores the protobuf package.
func LookupShort(name string) *Method {
	if m, ok := byShortName[ShortName(name)]; ok {
		return m
	}
	return &Method{Name: name}
}

// ShortName returns the name of a method without its protobuf package, such as KV/Put.
func ShortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// ClassOf returns the class of a method, by its full name or its path in the JSON gateway.
func ClassOf(path string) admission.Class {
	if m, ok := table[path]; ok {
		return m.Class
	}
	if m, ok := byRoute[path]; ok {
		return m.Class
	}
	return admission.Short
}

// AnyReads reports whether a method whose full name contains part has requests that are recorded as reads.
func AnyReads(part string) bool {
	for name, m := range table {
		if strings.Contains(name, part) && (m.Effect == Read || m.onlyReads != nil) {
			return true
		}
	}
	return false
}

// ServedIn reports whether a request is served in any of the states. req is nil for a stream.
func (m *Method) ServedIn(states States, req any) bool {
	served := m.served
	if m.servedFor != nil {
		served |= m.servedFor(req)
	}
	return served&states != 0
}

// AuditLevel returns the least level that records a request when it is allowed.
func (m *Method) AuditLevel(req any) audit.Level {
	if m.Effect == Read || (m.onlyReads != nil && m.onlyReads(req)) {
		return audit.All
	}
	return audit.Writes
}

// Target returns the keys and names that a request is about. It never returns a value, a password or a token.
func (m *Method) Target(req any) audit.Target {
	if m.target == nil {
		return audit.Target{}
	}
	return m.target(req)
}

// AddOutcome adds what a response says to a record that has the target of its request.
func (m *Method) AddOutcome(r *audit.Record, resp any) {
	if m.outcome != nil {
		m.outcome(r, resp)
	}
}

// request adapts a function of one type of request to the table. Anything else, such as the nil of a stream
// that has received nothing yet, yields the zero value.
func request[Req, Result any](f func(Req) Result) func(any) Result {
	return func(req any) (zero Result) {
		if r, ok := req.(Req); ok {
			return f(r)
		}
		return zero
	}
}

// response adapts a function of one type of response to the table.
func response[Resp any](f func(*audit.Record, Resp)) func(*audit.Record, any) {
	return func(r *audit.Record, resp any) {
		if typed, ok := resp.(Resp); ok {
			f(r, typed)
		}
	}
}
