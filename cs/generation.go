package cs

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/cs/store"
	"pstorage/meta/metapb"
)

// generation tells the metadata servers which copy of its folder this process uses
// (store.Generation). Each start has a token, which is durable in the folder before it is reported,
// and reports the tokens of earlier starts too. After the admission, the folder records that this
// start was admitted. Only from then on do changes make the folder count as newer.
type generation struct {
	store    *store.Store // nil: the engine of a test, which has no generation
	changing sync.Mutex   // held while the generation in the folder changes
	admitted atomic.Bool  // the folder records that this start was admitted

	mu           sync.Mutex
	token        uint64
	started      int64
	said         int64  // time of the folder's last change that was reported last
	asked        uint64 // number of the question that was sent with it (confirm.go)
	acknowledged int64  // latest reported time that the metadata servers have confirmed

	place        uint64
	folder, host string
}

// open begins the generation of this start, durably.
func (g *generation) open(st *store.Store, dir, boot string) error {
	g.store, g.place = st, placeOf(dir, boot)
	var err error
	if g.folder, err = filepath.Abs(dir); err != nil {
		return err
	}
	if g.host, err = os.Hostname(); err != nil {
		return err
	}
	return g.begin(st.Found())
}

// renew takes a new token, because another process has a copy of the folder with the present one.
func (g *generation) renew() error {
	g.changing.Lock()
	defer g.changing.Unlock()
	was := g.admitted.Load()
	err := g.begin(g.suspend())
	if err != nil {
		g.admitted.Store(was)
	}
	return err
}

// suspend has changes of the folder not count until the process is admitted again, so that no
// heartbeat reports a later one. It returns the time of the last change that counts.
func (g *generation) suspend() (last int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.admitted.Store(false)
	return g.store.Changed()
}

// begin takes a new token. found is the time of the folder's last change that counts.
func (g *generation) begin(found int64) error {
	was := g.store.Generation()
	token := rand.Uint64() | 1 // not 0
	if err := g.store.SetGeneration(was.Offer(token, found)); err != nil {
		return fmt.Errorf("cannot update the generation of the data directory: %w", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.token, g.started = token, max(time.Now().UnixMicro(), was.Started+1)
	return nil
}

// message returns the generation as it is reported to the metadata servers; nil: there is none.
func (g *generation) message(writes, beats uint64) *metapb.Generation {
	if g.store == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	is := g.store.Generation()
	m := &metapb.Generation{Token: g.token, Started: g.started, Known: append(is.Offered[:len(is.Offered):len(is.Offered)], is.Admitted), Admitted: is.Started,
		Changed: is.Before, Renounced: is.Renounced, Place: g.place, Writes: writes, Beats: beats, Folder: g.folder, Host: g.host}
	if g.admitted.Load() {
		m.Changed = g.store.Changed()
	}
	g.said = m.Changed
	return m
}

// confirm records that the metadata servers have received everything that was sent with this
// question or before it.
func (g *generation) confirm(question uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if question >= g.asked {
		g.acknowledged = max(g.acknowledged, g.said)
	}
}

// refused handles that this process, though it was admitted, is refused as a copy: its machine was
// set back while it ran. Whatever the process has changed in the folder since then, or still
// changes while it ends, must not make the folder count as newer. So refused records, durably, that
// the folder is older than the last change that the metadata servers have confirmed.
func (g *generation) refused() error {
	if g.store == nil || !g.admitted.Load() {
		return nil
	}
	g.changing.Lock()
	defer g.changing.Unlock()
	g.mu.Lock()
	token, acknowledged := g.token, g.acknowledged
	g.mu.Unlock()
	if err := g.store.SetGeneration(g.store.Generation().Offer(token, acknowledged-1)); err != nil {
		return fmt.Errorf("cannot update the generation of the data directory: %w", err)
	}
	g.admitted.Store(false)
	return nil
}

// admit records in the folder that this start was admitted. Until that is durable, the folder lists
// the token among those that may have been admitted.
func (g *generation) admit() error {
	if g.store == nil {
		return nil
	}
	g.changing.Lock()
	defer g.changing.Unlock()
	if g.admitted.Load() {
		return nil
	}
	err := g.store.SetGeneration(g.store.Generation().Admit(g.token, g.started)) // token and started change only with changing held, as it is here
	g.admitted.Store(err == nil)
	return err
}

// tell returns the time of the folder's last change, for the heartbeat that carries the question;
// 0: changes do not count yet.
func (g *generation) tell(question uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.store == nil || !g.admitted.Load() {
		return 0
	}
	g.said, g.asked = g.store.Changed(), question
	return g.said
}

// placeOf returns an id of the folder that no other folder has while this operating system runs; 0:
// unknown. A copy of the folder has another id, and the same folder gets another one at each boot.
func placeOf(dir, boot string) uint64 {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprintf(h, "%s %d %d", boot, st.Dev, st.Ino)
	return h.Sum64()
}

// errAnotherToken ends an attachment, so that the next one reports the new token.
var errAnotherToken = errors.New("another process is using a copy of the data directory; reconnecting with a new token")

// duplicate logs that a process with a copy of this server's folder has asked to be admitted, and
// takes a new token if the leader asks for that.
func (a *attachment) duplicate(m *metapb.Duplicate) error {
	a.s.log.Error("a process using a copy of this chunk server's directory was rejected; stop that process and delete the copy",
		"host", m.Host, "dir", m.Folder, "address", m.Address,
		"since", time.Unix(m.SinceUnix, 0).UTC(), "copied_at", time.Unix(m.AsOfUnix, 0).UTC())
	if !m.Renew || a.s.generation.store == nil {
		return nil
	}
	if err := a.s.generation.renew(); err != nil {
		return err
	}
	return errAnotherToken
}
