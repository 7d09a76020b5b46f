package timeline

import "slices"

// maxAhead is how many seconds a point may lie in the future and still be trusted.
const maxAhead = 60

// trusted returns the positions of the points whose times are reported. Their times do not decrease.
//
// Where the recorded time steps back, either the clock before the step was ahead, or the clock after it was
// behind. The points of the wrong side that overlap the other side are left out. A clock that was wrong for
// a while also made a step forward that is at least as large, and that step shows which side was wrong.
func (x *Index) trusted(now int64) []int32 {
	t := trustFilter{points: x.points, now: now, kept: make([]int32, 0, len(x.points))}
	plausible := func(i int) bool { return x.points[i].second > 0 && x.points[i].second-maxAhead <= now }

	// Split the plausible points into runs whose times do not decrease.
	for from := 0; from < len(x.points); {
		to := from + 1
		if plausible(from) {
			for to < len(x.points) && plausible(to) && x.points[to].second >= x.points[to-1].second {
				to++
			}
			t.add(from, to)
		}
		from = to
	}
	return t.kept
}

type trustFilter struct {
	points []point
	now    int64
	kept   []int32
	// settled is the position up to which steps forward belong to earlier steps back.
	settled int
}

func (t *trustFilter) second(k int) int64 { return t.points[t.kept[k]].second }

// add adds a run of points whose times do not decrease.
func (t *trustFilter) add(from, to int) {
	if n := len(t.kept); n > 0 && t.second(n-1) > t.points[from].second {
		from = t.resolve(from, to)
	}
	for i := from; i < to; i++ {
		t.kept = append(t.kept, int32(i))
	}
}

// resolve removes the overlap between the kept points and a run. It returns where the rest of the run begins.
func (t *trustFilter) resolve(from, to int) int {
	newest := t.second(len(t.kept) - 1)
	step := newest - t.points[from].second

	// The overlap consists of the kept points from before on, and the points of the run up to after.
	before, _ := slices.BinarySearchFunc(t.kept, t.points[from].second, func(i int32, second int64) int {
		if t.points[i].second > second {
			return 1
		}
		return -1
	})
	after := from
	for after < to && t.points[after].second < newest {
		after++
	}

	// The nearest step forward on each side that is large enough; 0 if there is none.
	var ahead, behind int64
	for k := before; ahead == 0 && k > 0 && int(t.kept[k]) > t.settled; k-- {
		if gap := t.second(k) - t.second(k-1); gap >= step {
			ahead = gap
		}
	}
	corrected := after
	for ; corrected < to; corrected++ {
		if gap := t.points[corrected].second - t.points[corrected-1].second; gap >= step {
			behind = gap
			break
		}
	}

	// The run has not caught up, although the present has: its clock may still be behind.
	lagging := after == to && newest <= t.now
	t.settled = from
	switch {
	// The run's clock was behind if only the run has a step forward, or if its step is clearly the closer match.
	case behind > 0 && (ahead == 0 || behind+step/10 < ahead):
		t.settled = corrected
		return after
	case lagging && ahead == 0:
		return after
	case lagging && ahead > 2*step: // that step may have been an idle period, so trust neither side
		t.kept = t.kept[:before]
		return after
	}

	// Otherwise the earlier clock was ahead, so drop its overlapping points.
	t.kept = t.kept[:before]
	return from
}
