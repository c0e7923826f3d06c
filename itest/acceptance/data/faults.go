package data

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/faults"
)

const (
	faultInterval = 10 * time.Second
	faultRest     = faultInterval - 6500*time.Millisecond // least time from the end of a fault to the next one
	// faultBytes is how much fio writes in a round. A round has to be shorter than the run.
	faultBytes = 256 << 20
)

// faultPlan returns the plan that the flags ask for.
func (j *runner) faultPlan() (p faults.Plan, err error) {
	match, err := regexp.Compile(j.Kinds)
	if err != nil {
		return p, err
	}
	p = faults.Plan{For: j.FaultTime, Every: max(faultInterval, j.FaultHold+faultRest), Hold: j.FaultHold, Seed: j.Seed}
	p.Log = func(line string) { fmt.Println("      " + time.Now().Format(time.TimeOnly) + " " + line) }
	for _, kind := range faults.Kinds(j.MDS) {
		if match.MatchString(kind.Name) {
			p.Kinds = append(p.Kinds, kind)
		}
	}
	if len(p.Kinds) == 0 {
		err = fmt.Errorf("-kinds %s: no kind of fault is called that", j.Kinds)
	}
	return p, err
}

// faults kills, stops and cuts off one server after the other.
func (j *runner) faults(ctx context.Context) (string, error) {
	plan, err := j.faultPlan()
	if err != nil {
		return "", err
	}
	lab, err := faults.NewLab(ctx, j.Binary, j.Dir, cluster.Options{MDS: j.MDS, Servers: 5, Replicas: "3:2", Journal: j.Journal, Closed: !j.Plain})
	if err != nil {
		return "", err
	}
	o, err := lab.RunUnderFaults(ctx, plan, faultBytes)
	err = errors.Join(err, lab.Close())
	if len(o.Stalls) > 0 {
		err = errors.Join(err, faults.Table(os.Stdout, o.Stalls), o.Over())
	}
	return fmt.Sprintf("%d MDS, %d CS, replicas=3:2: %v", j.MDS, len(lab.CS), o), err
}
