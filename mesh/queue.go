package mesh

// Lane is the queue in which a frame waits for the connection.
type Lane uint8

const (
	// Urgent is sent first. It is for small, latency-sensitive frames such as pings.
	Urgent Lane = iota
	// Bulk is for large frames, and for those that must stay in order with them. It has its own connection.
	Bulk
	// Latest holds one frame: the next one takes its place.
	Latest
)

// Bounds of one lane, in bytes and frames. A lane that is empty takes a frame
// of any size.
const (
	laneBytes  = 16 << 20
	laneFrames = 4096
	// batchBytes is how much of Bulk is sent before Urgent is checked again.
	batchBytes = 256 << 10
	// smallCall is the largest call that may go ahead of Bulk. It is a few packets, because heartbeats
	// wait for the retransmission of each.
	smallCall = 4 << 10
)

func laneOf(size int) Lane {
	if size <= smallCall {
		return Urgent
	}
	return Bulk
}

type sendLane struct {
	frames []*outFrame
	bytes  int
}

func (l *sendLane) fits(size int) bool {
	withinLimits := len(l.frames) < laneFrames && l.bytes+size <= laneBytes
	return len(l.frames) == 0 || withinLimits
}

// sendQueue holds the frames that wait for a connection. Its caller holds the lock.
type sendQueue struct {
	urgent, bulk sendLane
	latest       *outFrame
	waiting      chan struct{} // closed at the next popBatch; nil: nobody waits
	batch        []*outFrame   // reused by popBatch
}

// add queues f, or returns false if its lane is full.
func (q *sendQueue) add(id Lane, f *outFrame) bool {
	lane := &q.urgent
	switch id {
	case Latest:
		if q.latest != nil {
			q.latest.release()
		}
		q.latest = f
		return true
	case Bulk:
		lane = &q.bulk
	}
	if !lane.fits(len(f.b)) {
		return false
	}
	lane.frames = append(lane.frames, f)
	lane.bytes += len(f.b)
	return true
}

// popSingle removes the only frame that waits, if it is a small one.
func (q *sendQueue) popSingle() *outFrame {
	lane := &q.urgent
	if len(lane.frames) == 0 {
		lane = &q.bulk
	}
	if q.latest != nil || len(q.urgent.frames)+len(q.bulk.frames) != 1 || lane.bytes > smallFrame {
		return nil
	}

	f := lane.frames[0]
	lane.frames[0] = nil
	lane.frames = lane.frames[:0]
	lane.bytes = 0
	if q.waiting != nil {
		close(q.waiting)
		q.waiting = nil
	}
	return f
}

// spaceFreed returns a channel that is closed when frames have been taken.
func (q *sendQueue) spaceFreed() <-chan struct{} {
	if q.waiting == nil {
		q.waiting = make(chan struct{})
	}
	return q.waiting
}

// popBatch removes the frames to write next: all of Urgent and Latest,
// and some of Bulk. The result is valid until the next call.
func (q *sendQueue) popBatch() []*outFrame {
	batch := append(q.batch[:0], q.urgent.frames...)
	clear(q.urgent.frames)
	q.urgent.frames = q.urgent.frames[:0]
	q.urgent.bytes = 0
	if q.latest != nil {
		batch = append(batch, q.latest)
		q.latest = nil
	}

	// Take Bulk frames up to batchBytes, but at least one.
	n := 0
	size := 0
	for n < len(q.bulk.frames) && (n == 0 || size+len(q.bulk.frames[n].b) <= batchBytes) {
		size += len(q.bulk.frames[n].b)
		n++
	}
	batch = append(batch, q.bulk.frames[:n]...)
	remaining := copy(q.bulk.frames, q.bulk.frames[n:])
	clear(q.bulk.frames[remaining:])
	q.bulk.frames = q.bulk.frames[:remaining]
	q.bulk.bytes -= size

	if q.waiting != nil && len(batch) > 0 {
		close(q.waiting)
		q.waiting = nil
	}
	q.batch = batch
	return batch
}
