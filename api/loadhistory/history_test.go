package loadhistory

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRecorder_keepsFifteenMinutesOfRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(3 * time.Second) // the first step is shorter
		var r Recorder
		began := time.Now()
		go r.Run(t.Context(), func() Sample {
			s := time.Since(began).Seconds()
			return Sample{Writes: Requests{Count: 1000 + 8*s, Seconds: 2 * s}, Size: 7, InUse: 5}
		})

		for _, c := range []struct {
			after time.Duration
			steps int
		}{{9 * time.Second, 1}, {time.Hour, 90}} {
			time.Sleep(c.after)
			points := Merge(time.Now(), r.Steps()).GetPoints()
			if len(r.Steps()) != c.steps || len(points) != c.steps {
				t.Fatalf("%d steps and %d points, want %d", len(r.Steps()), len(points), c.steps)
			}
			for _, p := range points {
				if p.GetTime()%10 != 0 || p.GetWritesPerSecond() != 8 || p.GetWriteSeconds() != 0.25 || p.ReadSeconds != nil || p.GetDbSize() != 7 {
					t.Fatalf("point %v", p)
				}
			}
		}
	})
}

func TestRecorder_clockSetBack(t *testing.T) {
	var r Recorder
	for _, end := range []int64{1000, 1010, 1020, 1010} {
		r.add(Step{End: end})
	}
	if got := r.Steps(); len(got) != 2 || got[0].End != 1000 || got[1].End != 1010 {
		t.Errorf("steps %v", got)
	}
}

func TestMerge_sumsRatesAndWeightsLatencies(t *testing.T) {
	points := Merge(time.Unix(2000, 0), []Step{
		{End: 1990, Reads: Requests{Count: 3, Seconds: 3}, Size: 9},
		{End: 2000, Reads: Requests{Count: 1}}, // other members may not have recorded it yet
		{End: 1090},                            // too old
		{End: 1980},
		{End: 1990, Reads: Requests{Count: 1, Seconds: 5}, Size: 4},
	}).GetPoints()
	if len(points) != 2 || points[0].GetTime() != 1980 {
		t.Fatalf("points %v", points)
	}
	if p := points[1]; p.GetReadsPerSecond() != 4 || p.GetReadSeconds() != 2 || p.GetDbSize() != 9 {
		t.Errorf("point %v", p)
	}
}
