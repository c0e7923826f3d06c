package claim

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"

	"pstorage/internal/chanmutex"
)

// ErrOtherData means that the client has a claim to other data.
var ErrOtherData = errors.New("the client has a claim to other data")

// Tracker shares each claim among the overlapping connections of its client to one front end.
type Tracker struct {
	Store Store

	mu      sync.Mutex
	entries map[key]*entry
}

type entry struct {
	uses int // guarded by Tracker.mu

	mu        chanmutex.Mutex // held during calls of the store
	stored    Claim           // as this front end has last seen it
	holders   []*Use
	displaced string // data of a claim that only readers have replaced
}

// Use is one connection's use of a name. Its methods are called one at a time.
type Use struct {
	// Found is the data of the claim that the client had when it connected; empty: it had none.
	Found string
	// Resumes says that no live connection to this front end accounts for that claim.
	Resumes bool

	tracker   *Tracker
	entry     *entry
	claim     Claim
	connected func() bool
	owns      bool
}

// Open looks up the claim of a client that connects to c.Data. It stores nothing. connected, if not
// nil, reports whether the connection is still up. The caller ends the result.
func (t *Tracker) Open(ctx context.Context, c Claim, connected func() bool) (*Use, error) {
	u := &Use{tracker: t, entry: t.acquire(c.key()), claim: c, connected: connected}
	e := u.entry
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := u.find(ctx); err != nil {
		t.release(u)
		return nil, err
	}
	u.Found = e.stored.Data
	u.Resumes = u.Found != "" && !slices.ContainsFunc(e.holders, func(h *Use) bool { return h.connected == nil || h.connected() })
	return u, nil
}

func (t *Tracker) acquire(k key) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = map[key]*entry{}
	}
	if t.entries[k] == nil {
		t.entries[k] = &entry{}
	}
	t.entries[k].uses++
	return t.entries[k]
}

func (t *Tracker) release(u *Use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u.entry.uses--; u.entry.uses == 0 {
		delete(t.entries, u.claim.key())
	}
}

// IsStale reports whether the client had a claim to other data when it connected.
func (u *Use) IsStale() bool { return u.Found != "" && u.Found != u.claim.Data }

// Hold stores the claim. It fails with ErrOtherData if the client has one to other data.
func (u *Use) Hold(ctx context.Context) error {
	u.entry.mu.Lock()
	defer u.entry.mu.Unlock()
	err := u.hold(ctx)
	u.owns = u.owns || err == nil
	return err
}

// Replace is Hold for a client that has shown that it is not reconnecting. Unless a connection owns
// the new claim, a clean end restores the old one, because that may be another program's.
func (u *Use) Replace(ctx context.Context) error {
	e := u.entry
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := u.find(ctx); err != nil {
		return err
	}
	if old := e.stored; old.Data != "" && old.Data != u.claim.Data {
		if err := u.tracker.Store.Remove(old); err != nil {
			return err
		}
		e.displaced = old.Data
	}
	return u.hold(ctx)
}

// Own notes that the claim is that of this connection's client, whose clean end removes it.
func (u *Use) Own() { u.owns = true }

// Refuse records that the client was refused. If it has no claim, it gets one to unknown data.
func (u *Use) Refuse(ctx context.Context) error {
	u.entry.mu.Lock()
	defer u.entry.mu.Unlock()
	if u.entry.stored.Data == "" {
		if err := u.add(ctx, Unknown); err != nil && !errors.Is(err, ErrOtherData) {
			return err
		}
	}
	if err := u.add(ctx, u.claim.Data); !errors.Is(err, ErrOtherData) {
		return err
	}
	return nil
}

// End ends the use. clean says that the client has ended the connection, and will not reconnect.
func (u *Use) End(ctx context.Context, clean bool) error {
	defer u.tracker.release(u)
	e := u.entry
	e.mu.Lock()
	defer e.mu.Unlock()
	held := slices.Contains(e.holders, u)
	e.holders = slices.DeleteFunc(e.holders, func(h *Use) bool { return h == u })
	if u.owns {
		e.displaced = ""
	}
	if !clean || !held && !u.owns || len(e.holders) > 0 || e.stored.Data == "" {
		return nil
	}
	err, displaced := u.tracker.Store.Remove(e.stored), e.displaced
	if e.stored, e.displaced = (Claim{}), ""; displaced != "" {
		err = cmp.Or(err, u.add(ctx, displaced))
	}
	return err
}

func (u *Use) find(ctx context.Context) error {
	found, err := u.tracker.Store.Find(ctx, u.claim)
	if err == nil {
		u.entry.stored = found
	}
	return err
}

func (u *Use) hold(ctx context.Context) error {
	err := u.add(ctx, u.claim.Data)
	if err == nil && !slices.Contains(u.entry.holders, u) {
		u.entry.holders = append(u.entry.holders, u)
	}
	return err
}

func (u *Use) add(ctx context.Context, data string) error {
	c := u.claim
	c.Data, c.Owner = data, NewOwner()
	switch recorded, err := u.tracker.Store.Add(ctx, c); {
	case err != nil:
		return err
	case recorded != "" && recorded != data:
		return ErrOtherData
	}
	u.entry.stored = c
	return nil
}

// NewOwner returns a Claim.Owner, which is never 0.
func NewOwner() uint64 { return rand.Uint64() | 1 }
