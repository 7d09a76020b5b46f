package jsongateway

import (
	"io"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// BulkOptions limit bulk requests: those with so many elements (objects and array items) that they
// take far more memory decoded than encoded.
type BulkOptions struct {
	Elements     int   // a request with more is a bulk request
	MaxTxnOps    int   // per list of a transaction
	ElementBytes int64 // memory of an element while its request is served
}

// A jsonCounter counts the elements of the JSON text that is read through it.
type jsonCounter struct {
	io.Reader
	maxItems     int // of one array
	bulkElements int // see BulkOptions.Elements

	elements        int
	tooLong         bool  // an array has more than maxItems
	open            []int // items of each open array; 0 for an object
	quoted, escaped bool
}

// exceedsLimit reports whether the text is a bulk request with too long an array. A shorter request is
// refused after it is decoded, and so appears in the metrics and the audit log.
func (c *jsonCounter) exceedsLimit() bool { return c.tooLong && c.elements > c.bulkElements }

func (c *jsonCounter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	for _, b := range p[:n] {
		switch {
		case c.escaped:
			c.escaped = false
		case c.quoted:
			c.quoted = b != '"'
			c.escaped = b == '\\'
		default:
			c.count(b)
		}
	}
	if c.exceedsLimit() {
		return 0, rpctypes.ErrGRPCTooManyOps
	}
	return n, err
}

// count processes a byte outside of strings. An object in an array counts twice: as an item and as an object.
func (c *jsonCounter) count(b byte) {
	last := len(c.open) - 1
	switch b {
	case '"':
		c.quoted = true
	case '{', '[':
		c.elements++
		if last > protowire.DefaultRecursionLimit { // encoding/json refuses this depth
			return
		}
		c.open = append(c.open, 0)
		if b == '[' {
			c.open[last+1] = 1
		}
	case '}', ']':
		c.open = c.open[:max(last, 0)]
	case ',':
		if last >= 0 && c.open[last] > 0 {
			c.elements++
			c.open[last]++
			c.tooLong = c.tooLong || c.open[last] > c.maxItems
		}
	}
}

var listsByType sync.Map

// hasLists reports whether a message can have any number of elements.
func hasLists(m proto.Message) bool {
	d := m.ProtoReflect().Descriptor()
	result, cached := listsByType.Load(d)
	if !cached {
		result = reachesList(d, map[protoreflect.FullName]bool{})
		listsByType.Store(d, result)
	}
	return result.(bool)
}

func reachesList(d protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if seen[d.FullName()] {
		return false
	}
	seen[d.FullName()] = true
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		isList := f.IsMap() || (f.IsList() && f.Kind() != protoreflect.EnumKind)
		if isList || (f.Message() != nil && reachesList(f.Message(), seen)) {
			return true
		}
	}
	return false
}
