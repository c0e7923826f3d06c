package signin

import (
	"encoding/hex"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const password = "a long password"

var here = netip.MustParseAddr("192.0.2.1")

// account is anna's. Its hash is quick to check.
type account struct {
	role string
	hash []byte
}

func newGate(t *testing.T) (*Gate, *account) {
	hash, err := hashWith(password, 1)
	if err != nil {
		t.Fatal(err)
	}
	anna := &account{Admin, hash}
	return New(func(name string) (string, []byte) {
		if name != "anna" {
			return "", nil
		}
		return anna.role, anna.hash
	}), anna
}

func signIn(t *testing.T, g *Gate) string {
	t.Helper()
	token, err := g.SignIn(t.Context(), "anna", password, here)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func alive(g *Gate, token string, active bool) bool { _, ok := g.User(token, active); return ok }

func TestOnlyTheRightPasswordBeginsASession(t *testing.T) {
	g, _ := newGate(t)
	for _, wrong := range [][2]string{{"anna", ""}, {"anna", password + " "}, {"anna", strings.Repeat("x", MaxPassword+1)}, {LinkUser, ""}} {
		if _, err := g.SignIn(t.Context(), wrong[0], wrong[1], here); !errors.Is(err, ErrWrong) {
			t.Errorf("%q: %v", wrong, err)
		}
	}
	if g.Occupied() || alive(g, "", true) {
		t.Error("there is a session")
	}
	if user, _ := g.User(signIn(t, g), true); user != (User{"anna", Admin}) {
		t.Error(user)
	}
}

func TestAPageThatUpdatesItselfKeepsNoSessionAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := newGate(t)
		watched, used := signIn(t, g), signIn(t, g)
		for passed := time.Minute; passed <= SessionTimeout; passed += time.Minute {
			time.Sleep(time.Minute)
			if alive(g, watched, false) != (passed < IdleTimeout) || alive(g, used, true) != (passed < SessionTimeout) {
				t.Fatal("after", passed)
			}
		}
		if g.Occupied() {
			t.Error("a session is left")
		}
	})
}

func TestASessionFollowsItsAccount(t *testing.T) {
	g, anna := newGate(t)
	token := signIn(t, g)
	anna.role = Viewer
	if user, ok := g.User(token, true); !ok || user.IsAdmin() {
		t.Error("after the change of role:", user, ok)
	}
	anna.hash, _ = hashWith(password, 1)
	if alive(g, token, true) {
		t.Error("it outlasts a new password")
	}
	token = signIn(t, g)
	anna.role = ""
	if alive(g, token, true) {
		t.Error("it outlasts its account")
	}
}

func TestALinkWorksOnceAndNotForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := newGate(t)
		link, late := g.Link(nil), g.Link(nil)
		if alive(g, link, true) {
			t.Error("a link is a session")
		}
		token, _ := g.UseLink(link)
		if user, _ := g.User(token, true); !user.IsAdmin() || !user.ByLink() {
			t.Error(user)
		}
		_, twice := g.UseLink(link)
		time.Sleep(LinkTimeout)
		if _, old := g.UseLink(late); twice || old {
			t.Error("used twice, or late:", twice, old)
		}
	})
}

func TestGuessersWaitAndOthersDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := newGate(t)
		waits := func(password string, from netip.Addr) bool {
			_, err := g.SignIn(t.Context(), "anna", password, from)
			_, limited := errors.AsType[*WaitError](err)
			return limited
		}
		for range 2 * attemptsByAccount {
			signIn(t, g) // successes do not count
		}
		otherClient := netip.MustParseAddr("2001:db8::1")
		for i := range 2 * attemptsByAddress {
			if otherClient = otherClient.Next(); waits("guess", otherClient) != (i >= attemptsByAddress) {
				t.Fatal("attempt", i)
			}
		}
		if !waits(password, otherClient) || waits(password, here) {
			t.Error("the limit is not the stranger's")
		}
		for i := range attemptsByAccount {
			waits("guess", netip.AddrFrom4([4]byte{198, 51, 100, byte(i)}))
		}
		if !waits(password, here) {
			t.Error("many addresses can guess one account's password")
		}
		time.Sleep(attemptWindow)
		signIn(t, g)
	})
}

func TestSessionsAreBounded(t *testing.T) {
	g, _ := newGate(t)
	for range maxSessions + 10 {
		g.UseLink(g.Link(nil))
	}
	if len(g.sessions) != maxSessions {
		t.Error(len(g.sessions))
	}
}

// stored is a hash of the password as clusters have it.
const stored = "01000003e8000102030405060708090a0b0c0d0e0f9de46bb24d69dd31edfc258e65761e1b33cfdc0a9412f88113695faf39132976"

func TestStoredHashesStayValid(t *testing.T) {
	hash, _ := hex.DecodeString(stored)
	if !matches(hash, password) || matches(hash, "another password") {
		t.Error("the format has changed")
	}
	if _, err := Hash("too short"); err == nil {
		t.Error("a short password is taken")
	}
}

func FuzzDecode(f *testing.F) {
	hash, _ := hex.DecodeString(stored)
	f.Add(hash)
	f.Fuzz(func(t *testing.T, hash []byte) {
		if n, salt, key, ok := decode(hash); ok && (n < 1 || n > maxRounds || len(salt) != 16 || len(key) != 32) {
			t.Error(n, salt, key)
		}
	})
}

func TestLinksAndTheirSessionsEndWithTheirMachine(t *testing.T) {
	g, revoked := New(func(string) (string, []byte) { return "", nil }), false
	link := func() string { return g.Link(func() bool { return revoked }) }
	unused, other := link(), g.Link(nil)
	session, _ := g.UseLink(link())
	if _, ok := g.User(session, true); !ok {
		t.Fatal("the link began no session")
	}
	revoked = true
	if _, ok := g.User(session, true); ok {
		t.Error("the session outlives its machine")
	}
	if _, ok := g.UseLink(unused); ok {
		t.Error("the link outlives its machine")
	}
	if _, ok := g.UseLink(other); !ok {
		t.Error("the link of another machine was revoked too")
	}
}
