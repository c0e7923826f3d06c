package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pstorage/cli/print"
	"pstorage/itest/harness/failover"
)

const (
	haNodes = 3
	// recoveryTimeout is how long one event may take with all that belongs to it.
	recoveryTimeout = 10 * time.Minute
)

// failoverTrial lets hosts take over from each other while an initiator writes.
type failoverTrial struct {
	*failover.Lab
	j     *runner
	user  *failover.User
	probe probe // whose waits count
	seen  []haResult
}

// probe is an initiator that tells how long its requests have waited.
type probe interface {
	// begin begins to measure, and returns when requests are answered.
	begin(context.Context) error
	// await waits until some more are answered.
	await(context.Context) error
	// end returns the longest wait since begin.
	end(context.Context) (time.Duration, error)
}

// userProbe is the lab's own initiator.
type userProbe struct {
	*failover.User
	began time.Time
}

func (p *userProbe) begin(ctx context.Context) error {
	err := p.Await(ctx)
	p.began = time.Now()
	return err
}

func (p *userProbe) await(ctx context.Context) error { return p.Await(ctx) }

func (p *userProbe) end(context.Context) (time.Duration, error) {
	return p.Longest(p.began, time.Now()), nil
}

// haResult is what an event has done to the initiator.
type haResult struct {
	event   haEvent
	longest time.Duration // of all rounds
	rounds  int
	load    float64 // the highest
	err     error
}

// failover does to the host that serves a target whatever can happen to one, and measures how long
// an initiator waits.
func (j *runner) failover(ctx context.Context) (string, error) {
	return j.withFailover(ctx, func(t *failoverTrial) (string, error) { return "", t.run(ctx) })
}

// withFailover calls do while the lab's initiator writes, and while somebody asks who has the
// address. Then it judges the waits.
func (j *runner) withFailover(ctx context.Context, do func(*failoverTrial) (string, error)) (said string, err error) {
	lab, err := failover.New(ctx, j.Binary, j.Dir, haNodes)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.Close()) }()
	t := &failoverTrial{Lab: lab, j: j}
	if t.user, err = lab.StartUser(); err != nil {
		return "", err
	}
	t.probe = &userProbe{User: t.user}
	watch, err := lab.WatchAddress()
	if err != nil {
		return "", err
	}
	said, err = do(t)
	requests, userErr := t.user.Stop()
	answers, watchErr := watch.Stop()
	err = errors.Join(err, userErr, watchErr, t.table(), t.over())
	return fmt.Sprintf("%s%d blocks written and read without an error; "+
		"of %d answers to who has the address, no two came from two hosts at the same time; the reservation was kept",
		said, requests, answers), err
}

// run lets all events happen that were asked for.
func (t *failoverTrial) run(ctx context.Context) error {
	match, err := regexp.Compile(t.j.Kinds)
	for _, e := range haEvents(t.j.Moves) {
		if err == nil && match.MatchString(e.name) {
			err = t.rounds(ctx, e, t.j.Rounds)
		}
	}
	return err
}

// await waits until all initiators are answered.
func (t *failoverTrial) await(ctx context.Context) error {
	if err := t.user.Await(ctx); err != nil {
		return err
	}
	return t.probe.await(ctx)
}

// rounds lets an event happen several times.
func (t *failoverTrial) rounds(ctx context.Context, e haEvent, rounds int) error {
	r := haResult{event: e}
	if e.once {
		rounds = 1
	}
	for ; r.rounds < rounds && r.err == nil; r.rounds++ {
		var longest time.Duration
		longest, r.err = t.round(ctx, e)
		r.longest, r.load = max(r.longest, longest), max(r.load, load())
		fmt.Printf("      %s %s: %.2f s, load %.0f\n", time.Now().Format(time.TimeOnly), e.name, longest.Seconds(), load())
	}
	t.seen = append(t.seen, r)
	if r.err != nil {
		return fmt.Errorf("%s: %w", e.name, r.err)
	}
	return nil
}

// round lets an event happen to the host that serves the target, and returns how long the initiator
// waited at most until everything was as before.
func (t *failoverTrial) round(ctx context.Context, e haEvent) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	node, err := t.place(ctx, e.leads)
	if err != nil {
		return 0, err
	}
	if err := t.probe.begin(ctx); err != nil {
		return 0, err
	}
	err = e.do(ctx, t, node)
	if err == nil {
		err = t.Ready(ctx)
	}
	if err == nil {
		err = t.await(ctx)
	}
	if err != nil {
		return 0, err
	}
	longest, err := t.probe.end(ctx)
	return longest, errors.Join(err, t.Reserved())
}

// place has the target served where the leading metadata server is, or elsewhere, and returns the
// node.
func (t *failoverTrial) place(ctx context.Context, leads bool) (*failover.Node, error) {
	if err := t.Ready(ctx); err != nil {
		return nil, err
	}
	server, err := t.Served(ctx)
	if err != nil {
		return nil, err
	}
	leader, err := t.Leading(ctx)
	if err != nil || (server == leader) == leads {
		return server, err
	}
	for _, n := range t.Nodes {
		if (n == leader) == leads {
			return n, t.Move(ctx, n)
		}
	}
	return nil, errors.New("there is one node only")
}

// load returns how many threads want to run, on average over the last minute.
func load() float64 {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(text), " ")
	n, _ := strconv.ParseFloat(first, 64)
	return n
}

func (t *failoverTrial) table() error {
	rows := make([][]string, 0, len(t.seen))
	for _, r := range t.seen {
		verdict := ""
		if r.over() {
			verdict = "over"
		}
		if r.err != nil {
			verdict = "failed"
		}
		rows = append(rows, []string{r.event.name, strconv.Itoa(r.rounds), fmt.Sprintf("%.2f s", r.longest.Seconds()), fmt.Sprintf("%.0f s", r.event.limit.Seconds()),
			fmt.Sprintf("%.0f", r.load), verdict})
	}
	return print.Table(os.Stdout, []string{"EVENT", ">ROUNDS", ">LONGEST", ">LIMIT", ">LOAD", " "}, rows)
}

func (r haResult) over() bool { return r.longest > r.event.limit }

// over returns an error that names the events with waits above their limits.
func (t *failoverTrial) over() (err error) {
	for _, r := range t.seen {
		if r.over() {
			err = errors.Join(err, fmt.Errorf("%s: a request took %.2f s, over %v", r.event.name, r.longest.Seconds(), r.event.limit))
		}
	}
	return err
}
