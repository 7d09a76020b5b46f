package main

import (
	"slices"
	"time"
)

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// median returns the median of at least one value. For an even number of values it is the mean
// of the middle two.
func median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	n := len(s)
	if n%2 == 1 {
		return s[n/2]
	}
	return (s[n/2-1] + s[n/2]) / 2
}

// medianMillis returns the median of at least one duration, in milliseconds.
func medianMillis(all []time.Duration) float64 { return medianOf(all, millis) }

// percentile returns percentile p (0 to 1) of sorted durations: the smallest duration that at
// least that share does not exceed (nearest rank).
func percentile(sorted []time.Duration, p float64) time.Duration {
	rank := int(p * float64(len(sorted)))
	if float64(rank) < p*float64(len(sorted)) {
		rank++
	}
	return sorted[max(rank, 1)-1]
}

// pairedRatio returns the median of a[i]/b[i] over all rounds: a disturbance of a whole round
// affects both sides of its ratio.
func pairedRatio(a, b []float64) float64 { return median(ratiosOf(a, b)) }

// ratiosOf returns a[i]/b[i] for each round.
func ratiosOf(a, b []float64) []float64 {
	var ratios []float64
	for i := range min(len(a), len(b)) {
		ratios = append(ratios, a[i]/b[i])
	}
	return ratios
}

// medianOf returns the median of one figure of all results.
func medianOf[T any](results []T, figure func(T) float64) float64 {
	return median(column(results, figure))
}
