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
	"pstorage/internal/nvmeterms"
)

const (
	maxRunning = 16
	maxKept    = 100
	// maxOutput is how many bytes of a dialog's last messages are kept.
	maxOutput = 128 << 10
	// answerTimeout is how long a question waits. Then the answer is no.
	answerTimeout = 10 * time.Minute
)

// ErrBusy means that too many dialogs run.
var ErrBusy = errors.New("too many console actions are in progress; finish or stop one on the Tasks page")

// Backend is what dialogs need of their console.
type Backend struct {
	// Admin returns the configuration of a client that acts for a user.
	Admin func(user string) admin.Config
	// Changed is called after an action has succeeded, before its dialog ends.
	Changed func(context.Context)
	Logger  *slog.Logger
}

// Order says what a dialog is to do.
type Order struct {
	Action   *Action
	Values   url.Values // of its form
	Site     Site
	User     string
	Download io.Writer // receives the file, if the action has one
}

// State is how far a dialog has come.
type State struct {
	ID, User          string
	Title, Line, Next string // as Action returns them
	Report            bool   // as in Action
	Form              string // address of its form, filled in but for the secrets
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

// Running tells whether the dialog has not ended yet.
func (s State) Running() bool { return s.Ended.IsZero() }

// Succeeded tells whether the dialog has done what it was asked.
func (s State) Succeeded() bool { return !s.Running() && s.Code == "" }

// HasResultPage reports whether the dialog has succeeded, and another page shows its result.
func (s State) HasResultPage() bool { return s.Succeeded() && !s.Report }

// Result returns the address of the page to go on with. After a success, that page says so.
func (s State) Result() string {
	switch {
	case s.Task != "":
		return "/tasks/" + s.Task
	case !s.HasResultPage():
		return s.Next
	case strings.Contains(s.Next, "?"):
		return s.Next + "&done=" + s.ID
	}
	return s.Next + "?done=" + s.ID
}

// LastLine returns the last message.
func (s State) LastLine() string { return s.Output[strings.LastIndexByte(s.Output, '\n')+1:] }

// Dialog is one run of an action.
type Dialog struct {
	target  string // whose protocol decides the terms of its messages; empty: none
	stop    context.CancelFunc
	answers chan bool
	asking  chan struct{} // gets one when a question is asked
	done    chan struct{}
	secret  atomic.Pointer[string] // until TakeSecret

	mu     sync.Mutex
	state  State
	output []byte
}

// Dialogs has the dialogs of a console. It may be used from any goroutine.
type Dialogs struct {
	alive   context.Context
	backend Backend
	running sync.WaitGroup
	places  chan struct{}

	mu  sync.Mutex
	all []*Dialog // the oldest first
}

// NewDialogs returns an empty list. Its dialogs are stopped when the context ends.
func NewDialogs(ctx context.Context, backend Backend) *Dialogs {
	return &Dialogs{alive: ctx, backend: backend, places: make(chan struct{}, maxRunning)}
}

// Start begins a dialog. It fails with ErrBusy.
func (l *Dialogs) Start(o Order) (*Dialog, error) {
	select {
	case l.places <- struct{}{}:
	default:
		return nil, ErrBusy
	}
	ctx, stop := context.WithCancel(l.alive)
	d := &Dialog{stop: stop, answers: make(chan bool, 1), asking: make(chan struct{}, 1), done: make(chan struct{}),
		state: State{ID: rand.Text(), User: o.User, Began: time.Now(), Report: o.Action.Report, Form: o.Action.formPage(o.Values),
			Title: o.Action.Heading(o.Values), Line: o.Action.Line(o.Site, o.Values), Next: o.Action.NextPage(o.Values)}}
	d.target = o.Values.Get(target.Name)
	l.add(d)
	l.running.Go(func() {
		defer stop()
		err := l.run(ctx, d, o)
		if err != nil {
			d.log(size.InText(err.Error()))
		}
		d.change(func(s *State) { s.Code, s.Ended = admin.CodeOf(err), time.Now() })
		<-l.places
		close(d.done)
	})
	return d, nil
}

// run performs an action with a client of its own, whose notices and warnings go to the dialog.
func (l *Dialogs) run(ctx context.Context, d *Dialog, o Order) (err error) {
	defer func() {
		if r := recover(); r != nil { // an action must not take the metadata server with it
			l.backend.Logger.Error("console action panicked", "action", o.Action.ID, "panic", r, "stack", string(debug.Stack()))
			err = errors.New("the action failed; see the metadata server's log for details")
		}
	}()
	config := l.backend.Admin(o.User)
	config.Notify = func(n admin.Notice) { d.log(n.String()) }
	config.Logger = slog.New(slog.NewTextHandler(messages{d}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	t := &task{Order: o, dialog: d, admin: admin.New(config)}
	defer t.admin.Close()
	if err = o.Action.run(ctx, t); err == nil || o.Action.isBulk() { // a bulk action can succeed in part
		l.backend.Changed(ctx)
	}
	return err
}

func (l *Dialogs) add(d *Dialog) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, (*Dialog).ended); len(l.all) >= maxKept && i >= 0 {
		l.all = slices.Delete(l.all, i, i+1)
	}
	l.all = append(l.all, d)
}

// Of returns a user's dialogs, the newest first.
func (l *Dialogs) Of(user string) []*Dialog {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(l.all), func(d *Dialog) bool { return d.state.User != user }) // that never changes
	slices.Reverse(all)
	return all
}

// Find returns one of a user's dialogs, nil if there is no such dialog.
func (l *Dialogs) Find(user, id string) *Dialog {
	for _, d := range l.Of(user) {
		if d.state.ID == id {
			return d
		}
	}
	return nil
}

// Running counts a user's dialogs that have not ended.
func (l *Dialogs) Running(user string) int {
	return len(slices.DeleteFunc(l.Of(user), (*Dialog).ended))
}

// Wait returns when all dialogs have ended.
func (l *Dialogs) Wait() { l.running.Wait() }

func (d *Dialog) ended() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

func (d *Dialog) change(f func(*State)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f(&d.state)
}

// State returns how far the dialog has come.
func (d *Dialog) State() State {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.state
	s.Output = strings.ToValidUTF8(string(bytes.TrimRight(d.output, "\n")), "")
	return s
}

// Done is closed when the dialog has ended.
func (d *Dialog) Done() <-chan struct{} { return d.done }

// Await waits until the dialog has ended or asks a question, but no longer than the limit.
func (d *Dialog) Await(limit time.Duration) State {
	select {
	case <-d.done:
	case <-d.asking:
	case <-time.After(limit):
	}
	return d.State()
}

// Stop cancels the action. What the cluster has begun continues.
func (d *Dialog) Stop() {
	d.change(func(s *State) { s.Stopped = s.Running() })
	d.stop()
}

// Answer answers the question with this number. If another one waits by now, it does nothing: a
// second click must not confirm what nobody has read.
func (d *Dialog) Answer(asked int, yes bool) {
	d.change(func(s *State) {
		if s.Question != "" && s.Asked == asked {
			s.Question, s.Stopped = "", !yes
			d.answers <- yes
		}
	})
}

func (d *Dialog) ask(ctx context.Context, question string) bool {
	asked := 0
	d.change(func(s *State) { s.Question, s.Asked, asked = d.reword(question), s.Asked+1, s.Asked+1 })
	select {
	case d.asking <- struct{}{}:
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { d.Answer(asked, false) })()
	return <-d.answers
}

// log adds a message. It may have several lines, but no other control characters.
func (d *Dialog) log(message string) {
	for line := range strings.SplitSeq(d.reword(message), "\n") {
		fmt.Fprintln(messages{d}, views.Printable(line))
	}
	d.change(func(s *State) { s.Progress = "" }) // the page shows whichever is newer
}

func (d *Dialog) reword(text string) string { return nvmeterms.For(d.target, nvmeterms.Message(text)) }

// messages keeps the end of a dialog's output.
type messages struct{ *Dialog }

func (m messages) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.output = append(m.output, p...)
	m.output = m.output[max(0, len(m.output)-maxOutput):]
	return len(p), nil
}

// download counts what an action sends.
type download struct {
	dialog *Dialog
	to     io.Writer
}

func (w download) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.dialog.change(func(s *State) { s.Sent += uint64(n) })
	return n, err
}
