//go:build interop

package takeovers_test

import (
	"math/rand/v2"
	"time"
)

// A scenario describes one run. Its fields are exported so that fmt prints durations as text.
type scenario struct {
	Etcd      string // the minor version
	Members   int
	TLS       tlsMode
	WALDir    bool
	Snapshots bool // etcd writes snapshot files during the run

	StopInTurn bool
	StopOrder  []int
	StopGap    time.Duration // from one member's exit to the next signal, with StopInTurn
	StartOrder []int
	StartGap   time.Duration

	KillEtcd bool
	// KillAt is a name in the data directory. The first member of conclave that creates it is killed.
	KillAt  string
	KillAll bool // the other members are killed with it
}

// newScenario returns a scenario without kills. Any eight consecutive seeds have all combinations of version, size
// and way to stop.
func newScenario(seed uint64) scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	s := scenario{
		Etcd:       []string{"3.7", "3.4"}[seed%2],
		StopInTurn: seed/2%2 == 1,
		Members:    []int{3, 5}[seed/4%2],
		TLS:        []tlsMode{noTLS, ownTLS}[random.IntN(2)],
		WALDir:     random.IntN(4) == 0,
		Snapshots:  random.IntN(2) == 0,
		StopGap:    time.Duration(random.IntN(500)) * time.Millisecond,
	}
	if seed%16 == 8 { // three members of 3.7: handshakes with P-521 keys can starve larger or older clusters
		s.TLS = autoTLS
	}

	s.StopOrder = random.Perm(s.Members)
	s.StartOrder = random.Perm(s.Members)
	if random.IntN(2) == 0 {
		s.StartGap = time.Duration(random.IntN(3000)) * time.Millisecond
	}
	return s
}

// newKillScenario returns a scenario that kills etcd or conclave. The number of cases is odd, so that each meets
// both versions of etcd.
func newKillScenario(seed uint64) scenario {
	s := newScenario(seed)
	switch seed % 5 {
	case 0, 3:
		s.KillEtcd = true
		return s
	case 1:
		s.KillAt = stagingDir
	case 2:
		s.KillAt = keptDir
	case 4:
		s.KillAt = keptDir
		s.KillAll = true
	}
	s.StartGap = 0 // or the conversion would be over before the last start
	return s
}
