package raftstore

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// pacedHost is a host whose disk serves writes and an install. Writes take longer the busier the
// install keeps the disk, as in a queue with random arrivals: twice as long at half of its speed.
type pacedHost struct {
	pace installPacer

	mu          sync.Mutex
	speed       float64       // of the disk, in bytes a second
	write       time.Duration // what a write takes without an install
	think       time.Duration // the longest pause of a client between writes
	sent        []time.Time   // the latest chunks
	stalls      time.Duration // mean time between stalls of the disk for other reasons; 0: none
	stall       time.Time     // end of the present or last one
	next        time.Time     // beginning of the next one
	writes      int
	slowdownSum float64 // the sum of the slowdown factors of all writes
	done        bool
}

// chunk writes a chunk of the install.
func (h *pacedHost) chunk() {
	time.Sleep(h.pace.reserve(chunkBytes))
	h.mu.Lock()
	h.sent = append(h.sent, time.Now())
	took := time.Duration(chunkBytes / h.speed * float64(time.Second))
	h.mu.Unlock()
	time.Sleep(took)
}

// put is one write of a client. It returns false at the end of the test.
func (h *pacedHost) put() bool {
	const lately = 20 * time.Millisecond
	began := time.Now()

	h.mu.Lock()
	for len(h.sent) > 0 && began.Sub(h.sent[0]) > lately {
		h.sent = h.sent[1:]
	}
	// The disk's utilization is capped below 1, so that a write takes a finite time.
	busy := min(float64(len(h.sent)*chunkBytes)/lately.Seconds()/h.speed, 0.98)
	took := time.Duration(float64(h.write) / (1 - busy))

	if h.stalls > 0 && began.After(h.next) {
		h.stall = h.next.Add(time.Duration(rand.Float64() * float64(h.stalls) / 3))
		h.next = began.Add(time.Duration(rand.ExpFloat64() * float64(h.stalls)))
	}
	took += max(h.stall.Sub(began), 0)

	h.writes++
	h.slowdownSum += 1 / (1 - busy)
	done := h.done
	h.mu.Unlock()

	time.Sleep(took)
	h.pace.recordWrite(began)
	time.Sleep(time.Duration(rand.Float64() * float64(h.think)))
	return !done
}

// send sends an install for some time. It returns the MiB a second, and how many times longer
// writes took.
func (h *pacedHost) send(duration time.Duration) (rate, slower float64) {
	h.mu.Lock()
	h.writes = 0
	h.slowdownSum = 0
	h.mu.Unlock()

	chunks := 0
	for start := time.Now(); time.Since(start) < duration; chunks++ {
		h.chunk()
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	return float64(chunks) * chunkBytes / (1 << 20) / duration.Seconds(), h.slowdownSum / float64(max(h.writes, 1))
}

// withPacedHost runs test in fake time, beside clients that write.
func withPacedHost(t *testing.T, clients int, think time.Duration, speed float64, test func(t *testing.T, h *pacedHost)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := &pacedHost{speed: speed, write: paceAcceptableLatency, think: think}
		var writing sync.WaitGroup
		for range clients {
			writing.Go(func() {
				for h.put() {
				}
			})
		}
		test(t, h)
		h.mu.Lock()
		h.done = true
		h.mu.Unlock()
		writing.Wait()
	})
}

// An install uses the disk bandwidth that writes leave, on slow and on fast machines.
func TestInstallPacer_findsSpareBandwidth(t *testing.T) {
	t.Parallel()
	for _, speed := range []float64{100 << 20, 1 << 30, 10 << 30} {
		withPacedHost(t, 10, 0, speed, func(t *testing.T, h *pacedHost) {
			rate, slower := h.send(30 * time.Second)
			if share := rate * (1 << 20) / speed; share < 0.1 || slower > paceMaxSlowdown+0.2 {
				t.Errorf("disk of %.0f MiB/s: %.0f MiB/s, and writes take %.2f times as long", speed/(1<<20), rate, slower)
			}
		})
	}
}

// Writes that stay quick do not hold an install up, although they take twice as long.
func TestInstallPacer_quickWrites(t *testing.T) {
	withPacedHost(t, 2, 0, 1<<30, func(t *testing.T, h *pacedHost) {
		h.mu.Lock()
		h.write = time.Millisecond
		h.mu.Unlock()
		h.send(10 * time.Second)
		if rate, slower := h.send(20 * time.Second); rate < 512 || slower > 5 {
			t.Errorf("%.0f MiB/s on a disk of 1024 MiB/s, and writes take %.2f ms", rate, slower)
		}
	})
}

// Without writes an install is as fast as the disk from its start.
func TestInstallPacer_nobodyWrites(t *testing.T) {
	withPacedHost(t, 0, 0, 1<<30, func(t *testing.T, h *pacedHost) {
		if rate, _ := h.send(2 * time.Second); rate < 800 {
			t.Errorf("%.0f MiB/s on a disk of 1024 MiB/s", rate)
		}
	})
}

// Only the first round saturates a slow disk.
func TestInstallPacer_slowDisk(t *testing.T) {
	for _, speed := range []float64{40 << 20, 150 << 20} {
		withPacedHost(t, 10, 0, speed, func(t *testing.T, h *pacedHost) {
			time.Sleep(time.Second)
			h.send(time.Second)
			if rate, _ := h.send(time.Second); rate*(1<<20) > speed*0.7 {
				t.Errorf("disk of %.0f MiB/s: %.0f MiB/s in the second round", speed/(1<<20), rate)
			}
			if _, slower := h.send(3 * time.Second); slower > paceMaxSlowdown+0.5 {
				t.Errorf("disk of %.0f MiB/s: later writes take %.2f times as long", speed/(1<<20), slower)
			}
		})
	}
}

// Two writes a second reduce the rate only if they take long, even if none of them begins in a pause.
func TestInstallPacer_rareWrites(t *testing.T) {
	for _, c := range []struct {
		before, beside time.Duration
		reduced        bool
	}{
		{time.Millisecond, 20 * time.Millisecond, false},
		{time.Millisecond, 200 * time.Millisecond, true},
		{160 * time.Millisecond, 200 * time.Millisecond, false}, // distant members
	} {
		withPacedHost(t, 0, 0, 1<<30, func(t *testing.T, h *pacedHost) {
			write := func(took time.Duration) {
				began := time.Now()
				time.Sleep(took)
				h.pace.recordWrite(began)
				time.Sleep(500*time.Millisecond - took)
			}

			write(c.before)
			var writing sync.WaitGroup
			writing.Go(func() {
				time.Sleep(100 * time.Millisecond)
				for range 8 {
					write(c.beside)
				}
			})

			if rate, _ := h.send(4 * time.Second); (rate < 800) != c.reduced {
				t.Errorf("writes of %v, and %v before: %.0f MiB/s on a disk of 1024 MiB/s", c.beside, c.before, rate)
			}
			writing.Wait()
		})
	}
}

// Writes are slow now and then for reasons of their own. That does not hold an install up.
func TestInstallPacer_busyHost(t *testing.T) {
	withPacedHost(t, 20, 0, 1<<30, func(t *testing.T, h *pacedHost) {
		h.mu.Lock()
		h.stalls = time.Second
		h.write = 20 * time.Millisecond
		h.mu.Unlock()
		rate, slower := h.send(3 * time.Minute)
		if rate < 100 {
			t.Errorf("%.0f MiB/s on a disk of 1024 MiB/s, and writes take %.2f times as long", rate, slower)
		}
	})
}

// The rate follows a disk that becomes slow, and never falls below the floor.
func TestInstallPacer_followsTheDisk(t *testing.T) {
	withPacedHost(t, 10, 0, 1<<30, func(t *testing.T, h *pacedHost) {
		set := func(speed float64, write time.Duration) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.speed = speed
			h.write = write
		}

		h.send(10 * time.Second)
		set(150<<20, paceAcceptableLatency)
		h.send(10 * time.Second) // time to adapt
		if rate, slower := h.send(20 * time.Second); rate < 15 || slower > paceMaxSlowdown+0.2 {
			t.Errorf("a slower disk: %.0f MiB/s, and writes take %.2f times as long", rate, slower)
		}

		set(1<<30, 2*paceAcceptableLatency) // writes are slower regardless of the install
		h.send(10 * time.Second)
		if rate, slower := h.send(20 * time.Second); rate < 100 || slower > paceMaxSlowdown+0.2 {
			t.Errorf("slower writes: %.0f MiB/s, and writes take %.2f times as long", rate, slower)
		}

		set(10<<20, paceAcceptableLatency)
		h.send(20 * time.Second)
		if rate, _ := h.send(20 * time.Second); rate < 5 || rate > 9 {
			t.Errorf("%.1f MiB/s at the floor", rate)
		}
	})
}

// High latency to the receiver does not limit the rate to a few chunks per round trip.
func TestInstall_highLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInstallFixture(t, t.TempDir(), nil)
		b.seedState(t)

		const size = 100 << 20
		args, _ := leaderState(50, 3, 0)
		args.Size = size
		far := func() { // chunks and answers from now on
			b.net.set(1, 2, linkFault{delay: 100 * time.Millisecond})
			b.net.set(2, 1, linkFault{delay: 100 * time.Millisecond})
		}

		start := time.Now()
		reader := &slowReader{after: chunkBytes, then: far}
		if err := b.leader.InstallSnapshot(peer2, "", args, &raft.InstallSnapshotResponse{}, reader); err == nil {
			t.Error("a state of zeros was installed")
		}

		// Each round trip takes 0.1 s on average. Four chunks in each would be 10 MiB/s.
		if rate := size / (1 << 20) / time.Since(start).Seconds(); rate < 20 {
			t.Errorf("%.0f MiB/s", rate)
		}
		b.close()
	})
}
