package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// ErrStep is the refusal of a step that the history cannot have.
var ErrStep = errors.New("must be a whole number of minutes between 1m and 24h")

// CheckStep returns ErrStep unless a sample can stand for that time.
func CheckStep(step time.Duration) error {
	if step <= 0 || step > Kept || step%time.Minute != 0 {
		return ErrStep
	}
	return nil
}

// Get returns the history, with the minute that has not ended yet.
func (r *Recorder) Get(in *metapb.GetHistoryRequest) (*metapb.GetHistoryReply, error) {
	step := int64(in.StepSeconds)
	if err := CheckStep(time.Duration(step) * time.Second); step != 0 && err != nil {
		return nil, fmt.Errorf("invalid step of %d s: %w", step, err)
	}
	now := time.Now()
	day, err := r.day(now)
	if err != nil {
		return nil, err
	}
	out := &metapb.GetHistoryReply{Forecast: forecast(day, now)}
	wanted := slices.DeleteFunc(day, func(s *metapb.Sample) bool { return s.StartUnix+60 <= in.SinceUnix })
	if step == 0 {
		step = stepFor(wanted, int64(in.MostSamples))
	}
	out.Samples, out.StepSeconds = coarsen(wanted, step), uint32(step)
	return out, nil
}

// day returns the minutes of the last day, the oldest first. It leaves out what a leader with a
// wrong clock has dated in the future, and what was not overwritten while the cluster was off.
func (r *Recorder) day(now time.Time) (all []*metapb.Sample, err error) {
	present := r.present() // before the state is read: by then it may be there, too
	err = r.cluster.View(func(v *fsm.View) error {
		all = dayIn(v, present, now)
		return nil
	})
	return all, err
}

// dayIn is day for a view of the state, and the minute that was not written yet.
func dayIn(v *fsm.View, present *metapb.Sample, now time.Time) (all []*metapb.Sample) {
	v.Samples(func(data []byte) {
		s := &metapb.Sample{}
		if proto.Unmarshal(data, s) == nil && s.StartUnix != present.GetStartUnix() {
			all = append(all, s)
		}
	})
	if present != nil {
		all = append(all, proto.CloneOf(present))
	}
	all = slices.DeleteFunc(all, func(s *metapb.Sample) bool { return s.StartUnix > now.Unix() || s.StartUnix <= now.Add(-Kept).Unix() })
	slices.SortFunc(all, func(a, b *metapb.Sample) int { return cmp.Compare(a.StartUnix, b.StartUnix) })
	return all
}

// steps are those that people read easily, in minutes.
var steps = []int64{1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440}

// stepFor returns the shortest step, in seconds, that divides the time of the minutes into at most
// so many parts; 0: any number.
func stepFor(minutes []*metapb.Sample, limit int64) (step int64) {
	for _, n := range steps {
		step = n * 60
		if limit == 0 || len(minutes) == 0 || minutes[len(minutes)-1].StartUnix/step-minutes[0].StartUnix/step < limit {
			break
		}
	}
	return step
}

// coarsen merges the minutes of each step. Steps begin at multiples of their length, so that they
// stay the same from one request to the next.
func coarsen(minutes []*metapb.Sample, step int64) (out []*metapb.Sample) {
	for _, s := range minutes {
		s.StartUnix -= s.StartUnix % step
		if last := len(out) - 1; last >= 0 && out[last].StartUnix == s.StartUnix {
			out[last] = merge(out[last], s)
		} else {
			out = append(out, s)
		}
	}
	return out
}
