package action

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
)

const (
	maxRunning = 16
	maxKept    = 100
	// maxOutput is how many bytes of a job's last messages are kept.
	maxOutput = 128 << 10
	// answerTimeout is how long a question waits. Then the answer is no.
	answerTimeout = 10 * time.Minute
)

// ErrBusy means that too many jobs run.
var ErrBusy = errors.New("too many tasks are running; wait for one to finish")

// Backend is what jobs need of their console.
type Backend struct {
	// Admin returns the configuration of a client that acts for a user.
	Admin func(user string) admin.Config
	// Changed is called after an action has succeeded, before its job ends.
	Changed func(context.Context)
	Logger  *slog.Logger
}

// Order says what a job is to do.
type Order struct {
	Action   *Action
	Values   url.Values // of its form
	Site     Site
	User     string
	Download io.Writer // receives the file, if the action has one
}

// State is how far a job has come.
type State struct {
	ID, User          string
	Title, Line, Next string // as Action returns them
	Report            bool   // as in Action
	Began, Ended      time.Time
	Progress          string
	Output            string     // notices, and then the result or the error
	Sent              uint64     // bytes of the download
	Question          string     // that waits for an answer
	Asked             int        // the number of that question
	Stopped           bool       // by its user
	Code              admin.Code // of the error; empty: there is none

	Task string // ID of the cluster's task that continues the work; empty: none

	// A report has one of these.
	Volumes   []views.Survey
	Snapshots []views.Usage
}

// Running tells whether the job has not ended yet.
func (s State) Running() bool { return s.Ended.IsZero() }

// Succeeded tells whether the job has done what it was asked.
func (s State) Succeeded() bool { return !s.Running() && s.Code == "" }

// Result returns the address of the page to go on with. After a success, that page says so.
func (s State) Result() string {
	switch {
	case s.Task != "":
		return "/tasks/" + s.Task
	case !s.Succeeded() || s.Report:
		return s.Next
	case strings.Contains(s.Next, "?"):
		return s.Next + "&done=" + s.ID
	}
	return s.Next + "?done=" + s.ID
}

// LastLine returns the last message.
func (s State) LastLine() string { return s.Output[strings.LastIndexByte(s.Output, '\n')+1:] }

// Job is one run of an action.
type Job struct {
	stop    context.CancelFunc
	answers chan bool
	asking  chan struct{} // gets one when a question is asked
	done    chan struct{}
	secret  atomic.Pointer[string] // until TakeSecret

	mu     sync.Mutex
	state  State
	output []byte
}

// Jobs has the jobs of a console. It may be used from any goroutine.
type Jobs struct {
	alive   context.Context
	backend Backend
	running sync.WaitGroup
	places  chan struct{}

	mu  sync.Mutex
	all []*Job // the oldest first
}

// NewJobs returns an empty list. Its jobs are stopped when the context ends.
func NewJobs(ctx context.Context, backend Backend) *Jobs {
	return &Jobs{alive: ctx, backend: backend, places: make(chan struct{}, maxRunning)}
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
		state: State{ID: rand.Text(), User: o.User, Began: time.Now(), Report: o.Action.Report,
			Title: o.Action.Heading(o.Values), Line: o.Action.Line(o.Site, o.Values), Next: o.Action.NextPage(o.Values)}}
	l.add(j)
	l.running.Go(func() {
		defer stop()
		err := l.run(ctx, j, o)
		if err != nil {
			j.log(size.InText(err.Error()))
		}
		j.change(func(s *State) { s.Code, s.Ended = admin.CodeOf(err), time.Now() })
		<-l.places
		close(j.done)
	})
	return j, nil
}

// run performs an action with a client of its own, whose notices and warnings go to the job.
func (l *Jobs) run(ctx context.Context, j *Job, o Order) (err error) {
	defer func() {
		if r := recover(); r != nil { // an action must not take the metadata server with it
			l.backend.Logger.Error("console action panicked", "action", o.Action.ID, "panic", r, "stack", string(debug.Stack()))
			err = errors.New("the task failed; see the metadata server's log for details")
		}
	}()
	config := l.backend.Admin(o.User)
	config.Notify = func(n admin.Notice) { j.log(n.String()) }
	config.Logger = slog.New(slog.NewTextHandler(messages{j}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	t := &task{Order: o, job: j, admin: admin.New(config)}
	defer t.admin.Close()
	if err = o.Action.run(ctx, t); err == nil || o.Action.isBulk() { // a bulk action can succeed in part
		l.backend.Changed(ctx)
	}
	return err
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

// Stop cancels the action. What the cluster has begun continues.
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

// log adds a message. It may have several lines, but no other control characters.
func (j *Job) log(message string) {
	for line := range strings.SplitSeq(message, "\n") {
		fmt.Fprintln(messages{j}, views.Printable(line))
	}
	j.change(func(s *State) { s.Progress = "" }) // the page shows whichever is newer
}

// messages keeps the end of a job's output.
type messages struct{ *Job }

func (m messages) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.output = append(m.output, p...)
	m.output = m.output[max(0, len(m.output)-maxOutput):]
	return len(p), nil
}

// download counts what an action sends.
type download struct {
	job *Job
	to  io.Writer
}

func (d download) Write(p []byte) (int, error) {
	n, err := d.to.Write(p)
	d.job.change(func(s *State) { s.Sent += uint64(n) })
	return n, err
}
