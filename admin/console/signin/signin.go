// Package signin decides who may use the web console: it checks passwords and one-time links,
// limits attempts, and keeps sessions.
//
// # DESIGN
//
// Invariants:
//   - A session begins only with an account's password, or with a link that this Gate has made. A
//     cluster without accounts is therefore open to nobody.
//   - A session has the role that its account has now. It ends when the account is deleted or gets
//     another password, after IdleTimeout without a request of its user, and after SessionTimeout.
//   - A link, and the session that it began, end when the machine that requested it is revoked.
//   - An attempt is counted before its password is checked, so parallel ones gain nothing.
//
// Sessions and links are in the memory of one process, by the hashes of their tokens. Gate.mu
// guards them; nothing slow happens under it. No goroutines.
//
// # Format: the hash of a password
//
//	0    1  version, 1
//	1    4  rounds, big-endian
//	5   16  salt
//	21  32  PBKDF2 with HMAC-SHA-256
package signin

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"
)

// How long sessions and links last.
const (
	IdleTimeout    = time.Hour
	SessionTimeout = 12 * time.Hour
	LinkTimeout    = time.Hour
)

const (
	// maxSessions bounds sessions, and also links. A further one ends the oldest.
	maxSessions = 1000
	// maxName is the length of the longest name of an account.
	maxName = 64
)

// Roles of accounts.
const (
	Admin  = "admin"
	Viewer = "viewer"
)

// LinkUser is the name of whoever has signed in by a link. No account can have it.
const LinkUser = "a sign-in link"

// ErrWrong means that there is no such account, or that it has another password.
var ErrWrong = errors.New("incorrect username or password")

// WaitError means that too many attempts have failed.
type WaitError struct{ Wait time.Duration }

func (e *WaitError) Error() string {
	return fmt.Sprintf("too many failed attempts; try again in %v", e.Wait.Round(time.Second))
}

// User is who has a session.
type User struct{ Name, Role string }

// IsAdmin tells whether the user may change the cluster.
func (u User) IsAdmin() bool { return u.Role == Admin }

// ByLink tells whether the user has signed in by a link, and not with an account.
func (u User) ByLink() bool { return u.Name == LinkUser }

// Accounts returns the role and the password hash of an account; an empty role if there is none.
type Accounts func(name string) (role string, hash []byte)

type digest = [sha256.Size]byte

type session struct {
	name        string
	hash        []byte // of the password with which it began
	began, used time.Time
	revoked     func() bool // of a link and its session; nil: never
}

func (s *session) isRevoked() bool { return s.revoked != nil && s.revoked() }

func (s *session) over(now time.Time) bool {
	return now.Sub(s.used) >= IdleTimeout || now.Sub(s.began) >= SessionTimeout || s.isRevoked()
}

// Gate has the sessions of one console. It may be used from any goroutine.
type Gate struct {
	accounts Accounts
	hashing  chan struct{} // holds one: passwords take at most one processor from the metadata server

	mu                   sync.Mutex
	sessions, links      map[digest]*session
	byAddress, byAccount attempts
}

// New returns a gate without sessions.
func New(accounts Accounts) *Gate {
	return &Gate{accounts: accounts, hashing: make(chan struct{}, 1), sessions: map[digest]*session{},
		links: map[digest]*session{}, byAddress: attempts{}, byAccount: attempts{}}
}

// SignIn begins a session, and returns its token. It fails with ErrWrong or a *WaitError.
func (g *Gate) SignIn(ctx context.Context, name, password string, from netip.Addr) (token string, err error) {
	hash, err := g.verify(ctx, name, password, from)
	if err != nil {
		return "", err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return issue(g.sessions, session{name: name, hash: hash}), nil
}

// Verify checks a password without beginning a session. It shares SignIn's errors and rate limits.
func (g *Gate) Verify(ctx context.Context, name, password string, from netip.Addr) error {
	_, err := g.verify(ctx, name, password, from)
	return err
}

// verify returns the hash that the password matches.
func (g *Gate) verify(ctx context.Context, name, password string, from netip.Addr) ([]byte, error) {
	if len(name) > maxName || len(password) > MaxPassword {
		return nil, ErrWrong
	}
	address := addressKey(from)
	if err := g.attempt(name, address); err != nil {
		return nil, err
	}
	select {
	case g.hashing <- struct{}{}:
		defer func() { <-g.hashing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	_, hash := g.accounts(name)
	if !matches(hash, password) {
		return nil, ErrWrong
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.byAddress.forgive(address)
	g.byAccount.forgive(name)
	return hash, nil
}

func (g *Gate) attempt(name, address string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if wait := max(g.byAddress.wait(address, attemptsByAddress, now), g.byAccount.wait(name, attemptsByAccount, now)); wait > 0 {
		return &WaitError{wait}
	}
	g.byAddress.add(address, now)
	g.byAccount.add(name, now)
	return nil
}

// issue adds a session or a link, and returns its token, which has 128 random bits.
func issue(all map[digest]*session, next session) string {
	now := time.Now()
	next.began, next.used = now, now
	if len(all) >= maxSessions {
		var oldest digest
		for key, s := range all {
			if all[oldest] == nil || s.used.Before(all[oldest].used) {
				oldest = key
			}
		}
		delete(all, oldest)
	}
	token := rand.Text()
	all[digestOf(token)] = &next
	return token
}

func digestOf(token string) digest { return sha256.Sum256([]byte(token)) }

// Link returns a token with which one browser can sign in as an administrator within LinkTimeout.
// The link and its session end once revoked returns true. It may be nil, and must not block.
func (g *Gate) Link(revoked func() bool) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return issue(g.links, session{name: LinkUser, revoked: revoked})
}

// UseLink begins a session in exchange for a link's token.
func (g *Gate) UseLink(link string) (token string, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	made := g.links[digestOf(link)]
	delete(g.links, digestOf(link))
	if made == nil || time.Since(made.began) >= LinkTimeout || made.isRevoked() {
		return "", false
	}
	return issue(g.sessions, *made), true
}

// User returns who has the session. active says that the user has asked for something, as opposed
// to a page that updates itself: only that keeps the session alive.
func (g *Gate) User(token string, active bool) (User, bool) {
	s := g.use(token, active)
	if s == nil {
		return User{}, false
	}
	if s.name == LinkUser {
		return User{LinkUser, Admin}, true
	}
	role, hash := g.accounts(s.name)
	if role == "" || !bytes.Equal(hash, s.hash) {
		g.SignOut(token)
		return User{}, false
	}
	return User{s.name, role}, true
}

func (g *Gate) use(token string, active bool) *session {
	g.mu.Lock()
	defer g.mu.Unlock()
	s, now := g.sessions[digestOf(token)], time.Now()
	if s == nil || s.over(now) {
		return nil
	}
	if active {
		s.used = now
	}
	return s
}

// SignOut ends a session.
func (g *Gate) SignOut(token string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.sessions, digestOf(token))
}

// Occupied tells whether anybody has a session.
func (g *Gate) Occupied() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(g.sessions, func(_ digest, s *session) bool { return s.over(now) })
	return len(g.sessions) > 0
}
