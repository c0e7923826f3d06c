package join

import (
	"context"
	"encoding/hex"
	"errors"
	"flag"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/trust"
)

func address(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

func TestThePauseGrowsWithEachWrongPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Limits{}
		var pauses []time.Duration
		for range 16 {
			for wait := l.Take(address(1)); wait > 0; wait = l.Take(address(1)) {
				pauses = append(pauses, wait)
				time.Sleep(wait)
			}
		}
		for i, pause := range pauses {
			if want := min(time.Second<<i, ofAddress.limit); pause != want {
				t.Errorf("pause %d is %v, want %v", i, pause, want)
			}
		}
		if len(pauses) != 16-ofAddress.free-1 {
			t.Errorf("%d pauses", len(pauses))
		}
		if wait := l.Take(address(2)); wait != 0 {
			t.Errorf("another address waits %v", wait)
		}
		time.Sleep(forgetTime + time.Second)
		if wait := l.Take(address(1)); wait != 0 {
			t.Errorf("after an hour, it waits %v", wait)
		}
	})
}

// However many addresses somebody has, and however many guesses go at a time, a day has room for
// few.
func TestADayHasRoomForFewGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, random, guesses := &Limits{}, rand.New(rand.NewPCG(1, 1)), 0
		for begin := time.Now(); time.Since(begin) < 24*time.Hour; time.Sleep(time.Second) {
			for range 20 {
				if l.Take(address(random.IntN(1<<20))) == 0 {
					guesses++
				}
			}
		}
		if guesses > 3000 {
			t.Errorf("%d guesses in a day", guesses)
		}
		if len(l.addresses) > maxAddresses {
			t.Errorf("%d addresses are remembered", len(l.addresses))
		}
	})
}

func TestRightPasswordsAreNotLimited(t *testing.T) {
	l := &Limits{}
	for i := range 1000 {
		if wait := l.Take(address(i % 3)); wait != 0 {
			t.Fatalf("machine %d waits %v", i, wait)
		}
		l.Forgive(address(i % 3))
	}
}

func TestAHostWithManyAddressesIsOne(t *testing.T) {
	for a, b := range map[string]string{"2001:db8::1": "2001:db8::ffff:1", "::ffff:10.0.0.1": "10.0.0.1", "fe80::1%eth0": "fe80::2%eth1"} {
		if network(netip.MustParseAddr(a)) != network(netip.MustParseAddr(b)) {
			t.Errorf("%s and %s are two", a, b)
		}
	}
	if network(netip.MustParseAddr("10.0.0.1")) == network(netip.MustParseAddr("10.0.0.2")) {
		t.Error("two hosts are one")
	}
}

// Messages in any order lead to no certificate without the password.
func TestNoOrderOfMessagesHelps(t *testing.T) {
	h := newHouse(t, "pcs1", "correct horse")
	request, err := trust.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	a := Application{request.Bytes(), "intruder", trust.Everything.String()}
	guess := ByPassword(machine, request, "wrong horse", nil)
	share, err := guess.Next(&Salt{h.secret.Salt, h.secret.Rounds})
	if err != nil {
		t.Fatal(err)
	}
	messages := []Message{&Begin{version, "pcs1"}, &Begin{}, share, &Share{}, &Confirm{make([]byte, 32), a}, &Confirm{nil, a},
		&Claim{version, "pcs1", nil, nil, a}, &Renewal{version, a}, &Salt{h.secret.Salt, h.secret.Rounds}, &Answer{}, &Issued{}, &Refused{}}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		s := &Session{Cluster: h, Limits: &Limits{}, Node: func() (trust.Identity, error) { return trust.Identity{}, trust.ErrAnonymous }}
		var said []string
		for range 6 {
			m := messages[random.IntN(len(messages))]
			said = append(said, reflect.TypeOf(m).Elem().Name())
			if reply, ok := s.Answer(context.Background(), m).(*Issued); ok {
				t.Fatalf("after %v comes %v", said, reply)
			}
		}
	}
	if n := h.guests(); n != 0 {
		t.Errorf("%d were admitted", n)
	}
}

var update = flag.Bool("update", false, "write the golden file")

const golden = "testdata/messages.txt"

// samples has a message of each kind.
func samples() []Message {
	a := Application{[]byte("request"), "node7", "chunks,client"}
	return []Message{
		&Begin{1, "pcs1"}, &Share{[]byte("share")}, &Confirm{[]byte("confirmation"), a}, &Claim{1, "pcs1", []byte("id"), []byte("secret"), a}, &Renewal{1, a},
		&Salt{[]byte("salt"), 200_000}, &Answer{[]byte("share"), []byte("confirmation")}, &Issued{[]byte("certificate"), [][]byte{[]byte("old"), []byte("new")}},
		&Refused{6, 30, "10.0.0.1:2511", "text"},
	}
}

func TestMessagesKeepTheirFormat(t *testing.T) {
	text := &strings.Builder{}
	for _, m := range samples() {
		p, err := Encode(m)
		if err != nil {
			t.Fatal(err)
		}
		text.WriteString(hex.EncodeToString(p) + "\n")
		if same, err := Decode(p[4:]); err != nil || !reflect.DeepEqual(same, m) {
			t.Errorf("%+v is read as %+v, %v", m, same, err)
		}
	}
	if *update {
		if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(golden, []byte(text.String()), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || string(want) != text.String() {
		t.Errorf("the messages are\n%s\n%v; they were\n%s", text, err, want)
	}
}

func TestTokensAreRead(t *testing.T) {
	token, err := NewToken([]byte("authority"))
	if err != nil {
		t.Fatal(err)
	}
	text := token.String()
	if same, err := ParseToken(text + "\n"); err != nil || same != token {
		t.Errorf("%v is read as %v, %v", text, same, err)
	}
	for _, bad := range []string{"", "pst1", text[1:], text[:len(text)-1], text + "A", text + ".A", strings.Replace(text, "pst1", "pst2", 1)} {
		if _, err := ParseToken(bad); !errors.Is(err, ErrTokenText) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, m := range samples() {
		p, err := Encode(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(p[4:])
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		m, err := Decode(p)
		if err != nil {
			if !errors.Is(err, ErrProtocol) {
				t.Error(err)
			}
			return
		}
		if same, err := Encode(m); err != nil || string(same[4:]) != string(p) {
			t.Errorf("%x is written as %x, %v", p, same, err)
		}
	})
}

func FuzzParseToken(f *testing.F) {
	f.Add(Token{}.String())
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := ParseToken(text); err == nil && token.String() != strings.TrimSpace(text) {
			t.Errorf("%q is read as %v", text, token)
		}
	})
}
