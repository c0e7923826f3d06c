package main

import (
	"fmt"
	"slices"
)

// series has a figure for each round.
type series []float64

// series returns a figure of each run of a job.
func (s *site) series(j job, figure func(outcome) float64) (values series) {
	for _, o := range s.outcomes[j] {
		values = append(values, figure(o))
	}
	return values
}

// median returns 0 for an empty series.
func (s series) median() float64 {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[len(s)/2] + sorted[(len(s)-1)/2]) / 2
}

// over returns the ratio to another series in each round that has both figures. The machine's speed
// drifts between rounds, so their median varies less than the ratio of two medians.
func (s series) over(other series) (ratios series) {
	for round := range min(len(s), len(other)) {
		if other[round] > 0 {
			ratios = append(ratios, s[round]/other[round])
		}
	}
	return ratios
}

// withRange formats the median and the range.
func (s series) withRange() string {
	if len(s) < 2 {
		return number(s.median())
	}
	return fmt.Sprintf("%s (%s-%s)", number(s.median()), number(slices.Min(s)), number(slices.Max(s)))
}
