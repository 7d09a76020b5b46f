package audit

import (
	"crypto/x509"
	"net"
	"slices"
	"time"
)

// Proof is the kind of credential that a client authenticated with.
type Proof string

// The proofs.
const (
	NoProof     Proof = "none"
	Password    Proof = "password"    // a login
	Token       Proof = "token"       // from a login; the members store its hash
	JWT         Proof = "jwt"         // a signed token
	Certificate Proof = "certificate" // the name in a client certificate
	JoinToken   Proof = "join-token"  // a request signed with the token's key
	IDToken     Proof = "id-token"    // an OIDC token that a login rule accepts
)

// Decision is the outcome of a request.
type Decision string

// The decisions.
const (
	Allowed      Decision = "allowed" // and done
	RefusedRight Decision = "denied"  // the user lacks a permission, or is not authenticated
	Failed       Decision = "failed"  // for any other reason; the code says which
)

// Record is one request and its outcome. The values that its fields point to must not change after
// Add.
type Record struct {
	Time time.Time // when the request arrived
	// User is empty if it is unknown. AuthOff says that authentication was off, so that the
	// user did not matter.
	User    string
	Proof   Proof
	AuthOff bool
	// Certificate is the verified certificate of the connection, nil if there was none.
	Certificate *x509.Certificate
	Remote      net.Addr // nil if unknown
	JSON        bool     // the request came through the JSON gateway
	Method      string   // the full name of the RPC
	Target
	Revision int64 // of the response, 0 if it has none
	Decision Decision
	Code     string // of gRPC
	Error    string // the error message; empty for OK
	Latency  time.Duration

	reserved int64 // bytes of the queue that Admit reserved for it; 0: none
}

// Target is the object of a request: keys, a lease, a user or another thing.
type Target struct {
	// Key and End are the range of a request about keys.
	Key, End []byte
	// Ops are the operations of a transaction, including nested ones. Left counts those that
	// are not in Ops.
	Ops  []Op
	Left int
	// Facts are further fields of the record.
	Facts []Fact
}

// Op is one operation of a transaction.
type Op struct {
	Kind string // compare, range, put or delete
	// In is the branch: if, then or else. For a nested transaction it is the path, such as
	// then/else.
	In       string
	Key, End []byte
}

// Fact is a further field of a record. Value is a string, int, int64, bool or []string.
type Fact struct {
	Name  string
	Value any
}

// Bounds of a record.
const (
	maxKey  = 256 // bytes of a key; a longer one is cut, and its length recorded
	maxText = 512 // bytes of any other text
	maxList = 16  // texts of a list
)

// MaxOps is how many operations of a transaction a record lists at most.
const MaxOps = 256

// weight estimates how much memory a record takes, in bytes.
func (r *Record) weight() int64 {
	const own, op, fact = 400, 96, 64 // approximate fixed sizes of a Record, an Op and a Fact
	n := own + len(r.User) + len(r.Method) + len(r.Error) + len(r.Key) + len(r.End) + op*len(r.Ops) + fact*len(r.Facts)
	for i := range r.Ops {
		n += len(r.Ops[i].Key) + len(r.Ops[i].End)
	}
	for _, f := range r.Facts {
		switch v := f.Value.(type) {
		case string:
			n += len(v)
		case []string:
			for _, s := range v {
				n += len(s)
			}
		}
	}
	return int64(n)
}

// clip shortens long fields to what a line contains, so that the record does not keep the rest in
// memory.
func (r *Record) clip() {
	r.User = truncateText(r.User)
	r.Method = truncateText(r.Method)
	r.Error = truncateText(r.Error)

	for i, f := range r.Facts {
		switch v := f.Value.(type) {
		case string:
			if len(v) > maxText { // avoids an allocation
				r.Facts[i].Value = truncateText(v)
			}
		case []string:
			list := make([]string, 0, min(len(v), maxList))
			for _, s := range v[:min(len(v), maxList)] {
				list = append(list, truncateText(s))
			}
			r.Facts[i].Value = list
		}
	}

	r.Key, r.End = r.clipKey("key_bytes", r.Key), r.clipKey("range_end_bytes", r.End)
	if len(r.Ops) > MaxOps {
		r.Left += len(r.Ops) - MaxOps
		r.Ops = slices.Clone(r.Ops[:MaxOps])
	}
	for i := range r.Ops {
		o := &r.Ops[i]
		o.Key, o.End = truncateKey(o.Key), truncateKey(o.End)
	}
}

// truncateText returns a copy of the beginning of a long text, so that the rest can be freed.
func truncateText(s string) string {
	if len(s) <= maxText {
		return s
	}
	return s[:maxText] + "..."
}

// clipKey truncates a long key, and records its original length as a fact with the given name.
func (r *Record) clipKey(name string, key []byte) []byte {
	if len(key) <= maxKey {
		return key
	}
	r.Facts = append(r.Facts, Fact{name, int64(len(key))})
	return truncateKey(key)
}

// truncateKey returns a copy of the beginning of a long key, so that the rest can be freed.
func truncateKey(key []byte) []byte {
	if len(key) <= maxKey {
		return key
	}
	return append([]byte(nil), key[:maxKey]...)
}
