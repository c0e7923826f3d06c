// Package top shows the state of a cluster in a terminal, as it changes.
//
// # DESIGN
//
// The screen is a function of the last answer of the metadata servers, the size of the terminal,
// the keys pressed so far, and the time (Model.screen). Lines and tables are those of stat (package
// print). When nobody answers, the last picture stays, with its age.
//
// Bubbletea calls Model from one goroutine. Model.look runs in another one, and touches nothing of
// the Model.
package top

import (
	"context"
	"time"

	tea "charm.land/bubbletea/v2"

	"pstorage/admin/views"
	"pstorage/cli/print"
)

const (
	// refreshInterval is how long the screen waits before it asks again. A large cluster that needs
	// long for an answer is asked less often: askShare bounds the share of the time, and longestPause
	// the wait.
	refreshInterval = time.Second
	askShare        = 10
	longestPause    = 3 * time.Second
)

// Look asks the metadata servers for the present state.
type Look func(ctx context.Context) (views.Status, error)

// Model is the state of the screen.
type Model struct {
	ctx     context.Context
	look    Look
	cluster string
	now     func() time.Time

	width, height int
	last          views.Status
	at            time.Time // of last; zero: there is none yet
	began         time.Time
	took          time.Duration // of the last question
	trouble       error         // why the last question has no answer

	show   print.Options
	detail bool // V
	help   bool
	table  table
}

// New returns a model for a cluster.
func New(ctx context.Context, cluster string, look Look) Model {
	return Model{ctx: ctx, look: look, cluster: cluster, now: time.Now, began: time.Now(), width: 80, height: 24}
}

// Run shows the cluster until the user quits or the context ends.
func Run(ctx context.Context, cluster string, look Look, options ...tea.ProgramOption) error {
	_, err := tea.NewProgram(New(ctx, cluster, look), append(options, tea.WithContext(ctx))...).Run()
	return err
}

// answer is what the metadata servers said.
type answer struct {
	status views.Status
	err    error
	at     time.Time
	took   time.Duration
}

// again is the time to ask again, tick that to draw again.
type (
	again struct{}
	tick  struct{}
)

// Init implements tea.Model.
func (m Model) Init() tea.Cmd { return tea.Batch(m.ask, m.tick()) }

func (m Model) ask() tea.Msg {
	began := m.now()
	status, err := m.look(m.ctx)
	return answer{status, err, m.now(), m.now().Sub(began)}
}

func (m Model) tick() tea.Cmd {
	return tea.Tick(time.Second, func(time.Time) tea.Msg { return tick{} })
}

// Update implements tea.Model.
func (m Model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case answer:
		if m.trouble = msg.err; msg.err == nil {
			m.last, m.at = msg.status, msg.at
		}
		usual := min(m.took, msg.took) // one answer may have waited for an election
		m.took = msg.took
		return m, tea.Tick(min(max(refreshInterval, askShare*usual), longestPause), func(time.Time) tea.Msg { return again{} })
	case again:
		return m, m.ask
	case tick:
		return m, m.tick()
	case tea.KeyPressMsg:
		return m.press(msg.String())
	}
	return m, nil
}

// View implements tea.Model.
func (m Model) View() tea.View {
	v := tea.NewView(paint(m.screen(), m.width))
	v.AltScreen = true
	v.WindowTitle = "pstorage top: " + m.cluster
	return v
}
