package action

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxRunning = 16
	maxKept    = 100
	// maxOutput is how many bytes of the end of a command's output are kept.
	maxOutput = 128 << 10
	// answerTimeout is how long a question waits. Then the answer is no.
	answerTimeout = 10 * time.Minute
)

// ErrBusy means that too many jobs run.
var ErrBusy = errors.New("too many tasks are running: wait until one has ended")

// Command is a command line with its terminal.
type Command struct {
	Args     []string
	User     string // for the log of events
	Secrets  []string
	Out, Err io.Writer
	Ask      func(question string) (yes bool)
}

// Runner runs a command, and returns its exit code.
type Runner func(context.Context, Command) int

// Description is what pages say about a job.
type Description struct {
	User, Title, Line, Next string
	Action, Subject         string // its ID, and the value of its first field
	Report                  bool   // as in Action
}

// Order says what a job is to do.
type Order struct {
	Description
	Args, Secrets []string
	Download      io.Writer // gets standard output; nil: it is kept with the messages
}

// State is how far a job has come.
type State struct {
	Description
	ID           string
	Began, Ended time.Time
	Output       string
	Sent         uint64 // bytes of the download
	Question     string // that waits for an answer
	Asked        int    // the number of that question
	Stopped      bool   // by its user
	Exit         int
}

// Running tells whether the command has not ended yet.
func (s State) Running() bool { return s.Ended.IsZero() }

// Succeeded tells whether the command has done what it was asked.
func (s State) Succeeded() bool { return !s.Running() && s.Exit == 0 }

// Result returns the address of the page to go on with. After a success, that page says so.
func (s State) Result() string {
	switch {
	case !s.Succeeded() || s.Report:
		return s.Next
	case strings.Contains(s.Next, "?"):
		return s.Next + "&done=" + s.ID
	}
	return s.Next + "?done=" + s.ID
}

// LastLine returns what the command has said last.
func (s State) LastLine() string { return s.Output[strings.LastIndexByte(s.Output, '\n')+1:] }

// Job is one run of a command.
type Job struct {
	stop    context.CancelFunc
	answers chan bool
	asking  chan struct{} // gets one when a question is asked
	done    chan struct{}

	mu     sync.Mutex
	state  State
	output []byte
}

// Jobs has the jobs of a console. It may be used from any goroutine.
type Jobs struct {
	alive   context.Context
	run     Runner
	running sync.WaitGroup
	places  chan struct{}

	mu  sync.Mutex
	all []*Job // the oldest first
}

// NewJobs returns an empty list. Its jobs are stopped when the context ends.
func NewJobs(ctx context.Context, run Runner) *Jobs {
	return &Jobs{alive: ctx, run: run, places: make(chan struct{}, maxRunning)}
}

// Start begins a job. It fails with ErrBusy.
func (l *Jobs) Start(o Order) (*Job, error) {
	select {
	case l.places <- struct{}{}:
	default:
		return nil, ErrBusy
	}
	ctx, stop := context.WithCancel(l.alive)
	j := &Job{stop: stop, answers: make(chan bool, 1), asking: make(chan struct{}, 1), done: make(chan struct{}),
		state: State{ID: rand.Text(), Description: o.Description, Began: time.Now()}}
	c := Command{Args: o.Args, User: o.User, Secrets: o.Secrets, Out: messages{j}, Err: messages{j}, Ask: func(q string) bool { return j.ask(ctx, q) }}
	if o.Download != nil {
		c.Out = download{j, o.Download}
	}
	l.add(j)
	l.running.Go(func() {
		defer stop()
		exit := l.run(ctx, c)
		j.change(func(s *State) { s.Exit, s.Ended = exit, time.Now() })
		<-l.places
		close(j.done)
	})
	return j, nil
}

func (l *Jobs) add(j *Job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, (*Job).ended); len(l.all) >= maxKept && i >= 0 {
		l.all = slices.Delete(l.all, i, i+1)
	}
	l.all = append(l.all, j)
}

// Of returns a user's jobs, the newest first.
func (l *Jobs) Of(user string) []*Job {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(l.all), func(j *Job) bool { return j.state.User != user }) // that never changes
	slices.Reverse(all)
	return all
}

// Find returns one of a user's jobs, nil if there is no such job.
func (l *Jobs) Find(user, id string) *Job {
	for _, j := range l.Of(user) {
		if j.state.ID == id {
			return j
		}
	}
	return nil
}

// Running counts a user's jobs that have not ended.
func (l *Jobs) Running(user string) int { return len(slices.DeleteFunc(l.Of(user), (*Job).ended)) }

// Wait returns when all jobs have ended.
func (l *Jobs) Wait() { l.running.Wait() }

func (j *Job) ended() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

func (j *Job) change(f func(*State)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f(&j.state)
}

// State returns how far the job has come.
func (j *Job) State() State {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.state
	s.Output = strings.ToValidUTF8(string(bytes.TrimRight(j.output, "\n")), "")
	return s
}

// Done is closed when the job has ended.
func (j *Job) Done() <-chan struct{} { return j.done }

// Await waits until the job has ended or asks a question, but no longer than the limit.
func (j *Job) Await(limit time.Duration) State {
	select {
	case <-j.done:
	case <-j.asking:
	case <-time.After(limit):
	}
	return j.State()
}

// Stop ends the command as ctrl-C does.
func (j *Job) Stop() {
	j.change(func(s *State) { s.Stopped = s.Running() })
	j.stop()
}

// Answer answers the question with this number. If another one waits by now, it does nothing: a
// second click must not confirm what nobody has read.
func (j *Job) Answer(asked int, yes bool) {
	j.change(func(s *State) {
		if s.Question != "" && s.Asked == asked {
			s.Question, s.Stopped = "", !yes
			j.answers <- yes
		}
	})
}

func (j *Job) ask(ctx context.Context, question string) bool {
	asked := 0
	j.change(func(s *State) { s.Question, s.Asked, asked = question, s.Asked+1, s.Asked+1 })
	select {
	case j.asking <- struct{}{}:
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { j.Answer(asked, false) })()
	return <-j.answers
}

// messages keeps the end of what a command says.
type messages struct{ *Job }

func (m messages) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.output = append(m.output, p...)
	m.output = m.output[max(0, len(m.output)-maxOutput):]
	return len(p), nil
}

// download counts what a command sends.
type download struct {
	job *Job
	to  io.Writer
}

func (d download) Write(p []byte) (int, error) {
	n, err := d.to.Write(p)
	d.job.change(func(s *State) { s.Sent += uint64(n) })
	return n, err
}
