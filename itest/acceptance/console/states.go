package console

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pstorage/itest/harness/nbd"
)

// loadTime is how long volumes are used before the first picture: the history needs some minutes.
const loadTime = 130 * time.Second

// tour is a browser at a site.
type tour struct {
	*site
	w       *window
	console string
}

// States brings a cluster into each state that matters, waits until the open page says so without
// being reloaded, compares that with stat, and takes pictures.
func (t Trial) States(ctx context.Context) (said string, err error) {
	s, err := t.newSite(ctx)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	w, err := t.open(ctx, s.run("console authority"))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	visit := tour{site: s, w: w}
	if visit.console, err = s.MDS[0].Console(ctx); err != nil {
		return "", err
	}
	states := []func(){visit.healthy, visit.serverAway, visit.writesWaiting, visit.full, visit.manyVolumes, visit.sessionEnded, visit.majorityLost}
	for _, state := range states {
		if s.err == nil && w.Err() == nil {
			state()
		}
	}
	return fmt.Sprintf("%d states on %d screens, as stat has them", len(states), len(screens)), nil
}

func (t tour) page(name, address, text string) {
	t.w.Open(t.console + address)
	t.w.See(text)
	t.w.look(name)
}

func (t tour) signIn() {
	t.w.Fill("Username", account)
	t.w.Fill("Password", password)
	t.w.Click("Sign in")
	t.w.See("Overview")
}

// agrees waits until the overview has the health and the conditions that stat has.
func (t tour) agrees() {
	t.do(func() error {
		for end := time.Now().Add(time.Minute); t.w.Err() == nil; time.Sleep(time.Second) {
			state, err := t.State(t.ctx)
			if err != nil {
				return err
			}
			shown := strings.ToLower(t.w.Text("main"))
			same := strings.TrimSpace(t.w.Text(".health .state")) == state.State()
			for _, c := range state.Conditions {
				same = same && strings.Contains(shown, strings.ToLower(c.Text()))
				if c.CausedBy == "" { // the advice for an effect is omitted
					same = same && strings.Contains(shown, strings.ToLower(c.Advice))
				}
			}
			if same {
				return nil
			}
			if time.Now().After(end) {
				return fmt.Errorf("stat says %s, %v; the console says:\n%s", state.Health, state.Conditions, shown)
			}
		}
		return nil
	})
}

// becomes waits until the overview has changed by itself.
func (t tour) becomes(name, headline string) {
	t.w.SeeIn(".headline", headline)
	t.agrees()
	t.w.look(name)
}

func (t tour) healthy() {
	t.furnish()
	loaded := make(chan error, 1)
	go func() {
		var err error
		for end := time.Now().Add(loadTime); err == nil && t.ctx.Err() == nil && time.Now().Before(end); time.Sleep(time.Second) {
			_, err = nbd.Load(t.NBD("db"), nbd.Pattern{Write: time.Now().Second()%3 == 0, Size: 64 << 10, Depth: 1, Span: 16 * mib}, 50*time.Millisecond)
		}
		loaded <- err
	}()
	t.page("sign-in", "", "Sign in to")
	t.signIn()
	t.page("volumes", "volumes", "db-test")
	t.page("volume", "volume?name=db", "Replica placement")
	t.page("snapshots", "volume?name=db&tab=snapshots", "second-try")
	t.page("targets", "targets", "2 initiators")
	t.page("target", "target?name=vmware", "esx2")
	t.w.Click("Connect")
	t.w.Click("Windows")
	t.w.See("-ChapUsername 'esx'")
	t.w.look("connect-windows")
	t.page("add-host", "do/add-host", "Create join command")
	t.page("accounts", "accounts", account)
	t.w.Open(t.console)
	t.do(func() error { return <-loaded })
	t.w.See("Throughput")
	t.becomes("healthy", "The cluster is healthy.")
}

func (t tour) serverAway() {
	t.CS[4].Kill()
	t.becomes("server-away", "Chunk server 1029 on host")
	t.page("hosts", "hosts", "down")
	t.page("host", "host?name=b3", "down")
	t.w.Open(t.console)
}

func (t tour) writesWaiting() {
	for _, i := range []int{2, 3, 5} {
		t.CS[i].Kill()
	}
	written := t.write("web", 1)
	t.w.See("writes")
	t.becomes("writes-waiting", "Writes are blocked.")
	t.page("events", "events", "down")
	t.w.Open(t.console)
	for i := 2; i < len(places); i++ {
		t.do(func() error { return t.StartCS(t.ctx, i) })
	}
	t.do(func() error { <-written; return t.WaitWhole(t.ctx, time.Minute) })
}

func (t tour) full() {
	t.write("mail", 1024)
	t.becomes("full", "The cluster is full.")
	t.run("rm mail --force")
}

func (t tour) manyVolumes() {
	t.do(func() error { return createVolumes(t.ctx, t.Cluster, 0, 1000) })
	t.page("thousand-volumes", "volumes", "of 1,005")
	t.w.Press("/vm-432")
	t.w.SeeIn("h1", "2")
	t.w.SeeIn("tbody tr", "vm-432-disk-0")
}

func (t tour) sessionEnded() {
	t.do(func() error { _, err := t.RunWith(t.ctx, password, "console", "account-set", account); return err })
	t.w.See("Your session has ended.")
	t.w.look("session-ended")
	t.signIn()
	t.w.SeeIn("tbody tr", "vm-432-disk-0")
}

func (t tour) majorityLost() {
	t.w.Open(t.console)
	t.MDS[1].Kill()
	t.MDS[2].Kill()
	t.w.SeeIn(".headline", "2 of 3 metadata servers are unreachable")
	t.w.look("majority-lost")
	t.w.Click("Sign out")
	t.w.See("The metadata servers have no leader.")
	t.w.look("majority-lost-sign-in")
	t.signIn()
}
