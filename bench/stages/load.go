package main

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// causes are the reasons for writes, and the seconds between two of them on each node, as in bench
// cluster: a node renews its lease or reports its status, and a pod starts or stops.
var causes = []struct {
	name  string
	every float64
}{{"renewal", 10}, {"report", 300}, {"pod", 100}, {"end", 100}}

// objectsPerNode are the objects that exist before the load. Other resources have sharedPerNode.
var objectsPerNode = map[string]float64{"leases": 1, "minions": 1, "pods": 8}

const (
	sharedPerNode = 0.08
	eventLease    = 1  // the ID of the lease of all events
	shortValue    = 32 // bytes of an object that the run does not write
)

// recorded is a row of bench/recording.json.
type recorded struct {
	Request   string
	Resources []string
	Times     float64
	Bytes     []int // minimum, quartiles and maximum
}

// A write is one kind of request in the mix.
type write struct {
	recorded
	cause    string
	resource *resource
	rate     float64 // per second
}

type resource struct {
	name    string
	objects []object // the oldest first
	sizes   []int    // of its last recorded write
	watched bool
	next    int     // the next object of a node to be updated
	sweep   float64 // objects per second that the load reaches, from the oldest on
}

type object struct {
	key []byte
	rev int64
}

// A load generates write requests, and predicts their effects.
type load struct {
	nodes     int
	mix       []write
	rate      float64 // of all writes, per second
	resources map[string]*resource
	watched   []string // resources with a watch cache
	random    *rand.Rand
	text      []byte // values are parts of it

	rev           int64
	writes, bytes int
	conflicts     int // writes whose comparison fails
	events, prevs int // events that an API server receives, and those of them with a previous value
	obsolete      int // records that compactions must remove
}

func newLoad(path string, nodes int) (*load, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("-recording: %w; run the command in the root of the repository", err)
	}
	var recording struct{ Causes map[string][]recorded }
	if err := json.Unmarshal(text, &recording); err != nil {
		return nil, fmt.Errorf("-recording %s: %w", path, err)
	}

	l := &load{nodes: nodes, resources: map[string]*resource{}, random: rand.New(rand.NewPCG(1, 1)), text: make([]byte, 1<<20), rev: 1}
	for i := range l.text {
		l.text[i] = 'a' + byte(l.random.IntN(26))
	}

	for _, row := range recording.Causes["start"] {
		if row.Request == "watch" {
			l.watched = append(l.watched, row.Resources...)
		}
	}

	for _, cause := range causes {
		for _, row := range recording.Causes[cause.name] {
			if row.Request != "get" {
				l.add(cause.name, row, float64(nodes)/cause.every)
			}
		}
	}
	if l.rate <= 0 {
		return nil, fmt.Errorf("-recording %s contains no writes; create it with bench record", path)
	}
	return l, nil
}

// add adds a row to the mix. Its cause occurs so many times per second.
func (l *load) add(cause string, row recorded, times float64) {
	for _, name := range row.Resources {
		if l.resources[name] == nil {
			l.resources[name] = &resource{name: name, watched: slices.Contains(l.watched, name)}
		}
		w := write{recorded: row, cause: cause, resource: l.resources[name], rate: times * row.Times}
		if len(row.Bytes) > 0 {
			w.resource.sizes = row.Bytes
		}
		if w.byNode() || row.Request == "delete" {
			w.resource.sweep += w.rate
		}
		l.mix = append(l.mix, w)
		l.rate += w.rate
	}
}

func (w write) byNode() bool { return w.cause == "renewal" || w.cause == "report" }

// seconds returns the time in which the cluster makes so many writes.
func (l *load) seconds(writes int) float64 { return float64(writes) / l.rate }

// active is the number of pods that start, or stop, at the same time: those of one second.
func (l *load) active() int { return l.nodes / 100 }

// objects yields the puts that create the initial objects for a run of length d.
func (l *load) objects(d time.Duration) iter.Seq[*pb.PutRequest] {
	return func(yield func(*pb.PutRequest) bool) {
		for _, name := range slices.Sorted(maps.Keys(l.resources)) {
			r := l.resources[name]
			n := int(float64(l.nodes) * max(objectsPerNode[name], sharedPerNode))
			reached := l.active() + int(1.1*r.sweep*d.Seconds())

			for i := range n {
				l.rev++
				o := l.create(r)
				o.rev = l.rev

				value := l.text[:shortValue]
				if i < reached || i >= n-l.active() {
					value = l.value(r.sizes)
				}
				if !yield(&pb.PutRequest{Key: o.key, Value: value}) {
					return
				}
			}
		}
	}
}

// create adds an object with a random name, so that writes are spread over the index.
func (l *load) create(r *resource) *object {
	r.objects = append(r.objects, object{key: fmt.Appendf(nil, "/registry/%s/default/web-7c9fd4b6c5-%016x", r.name, l.random.Uint64())})
	return &r.objects[len(r.objects)-1]
}

// value returns a value with the distribution of the recorded sizes.
func (l *load) value(sizes []int) []byte {
	n := l.random.IntN(len(sizes) - 1)
	size := sizes[n] + l.random.IntN(sizes[n+1]-sizes[n]+1)
	return l.text[l.random.IntN(len(l.text)-size):][:size]
}

// draw returns a random kind of write, in proportion to the rates.
func (l *load) draw() write {
	at := l.random.Float64() * l.rate
	for _, w := range l.mix {
		if at -= w.rate; at < 0 {
			return w
		}
	}
	return l.mix[0]
}

// target returns the object of a write.
func (l *load) target(w write) *object {
	all := w.resource.objects
	switch {
	case strings.HasPrefix(w.Request, "create"):
		return l.create(w.resource)
	case w.Request == "delete":
		return &all[0]
	case w.byNode():
		w.resource.next++
		return &all[w.resource.next%len(all)]
	case w.cause == "end":
		return &all[l.random.IntN(l.active())]
	}
	return &all[len(all)-1-l.random.IntN(l.active())]
}

// next returns the next write: a transaction that compares the revision of its key, as
// kube-apiserver sends it.
func (l *load) next() *pb.TxnRequest {
	w := l.draw()
	o := l.target(w)
	compared := &pb.Compare_ModRevision{ModRevision: o.rev}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{{Key: o.key, Target: pb.Compare_MOD, TargetUnion: compared}}}
	if o.rev != 0 {
		txn.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: o.key}}}}
	}
	l.writes++

	if w.Request == "delete" {
		txn.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: o.key}}}}
		if l.random.Float64()*w.Times > 1 { // only one attempt per object has its current revision
			compared.ModRevision--
			l.conflicts++
			return txn
		}
		w.resource.objects = w.resource.objects[1:]
		l.obsolete++ // the tombstone
	} else {
		put := &pb.PutRequest{Key: o.key, Value: l.value(w.Bytes)}
		if strings.HasSuffix(w.Request, "leased") {
			put.Lease = eventLease
		}
		txn.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}
		l.bytes += len(put.Value)
	}

	l.changed(w.resource, o)
	return txn
}

// changed records the effects of a successful write.
func (l *load) changed(r *resource, o *object) {
	replaced := int(min(o.rev, 1))
	l.obsolete += replaced
	if r.watched {
		l.events++
		l.prevs += replaced
	}
	l.rev++
	o.rev = l.rev
}
