package flushcheck

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bench is a server, and the folder of a client.
type bench struct {
	t            *testing.T
	code         Code
	address, dir string
	lines        chan string
}

func newBench(t *testing.T) *bench {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	b := &bench{t, NewCode(), listener.Addr().String(), t.TempDir(), make(chan string, 100)}
	done := make(chan error)
	go func() {
		done <- (&Server{Code: b.code, Report: func(line string) { b.lines <- line }}).Serve(t.Context(), listener)
	}()
	t.Cleanup(func() { must(t, <-done) })
	return b
}

func (b *bench) dial(boot string) *Client {
	c, err := Dial(b.t.Context(), b.address, b.code, b.dir, Machine{"host", boot})
	must(b.t, err)
	return c
}

func (b *bench) judge(boot string) (*Verdict, error) {
	c := b.dial(boot)
	defer c.Close()
	return c.Judge(b.t.Context())
}

func (b *bench) await(part string) {
	for !strings.Contains(<-b.lines, part) {
	}
}

// cutOff writes some blocks with one writer, and ends as a machine that loses its power. It returns
// the content of the file when the round began.
func (b *bench) cutOff() (old []byte) {
	c := b.dial("first")
	_, err := c.Judge(b.t.Context())
	must(b.t, err)
	err = c.Write(b.t.Context(), 1, func() {
		old, err = os.ReadFile(ring{}.path(b.dir))
		must(b.t, err)
		go func() {
			for c.Flushed() < 3 {
				runtime.Gosched()
			}
			c.link.conn.Close()
		}()
	})
	if !errors.Is(err, ErrServer) {
		b.t.Fatal(err)
	}
	must(b.t, c.Close())
	b.await("the client disconnected")
	return old
}

func TestADiskThatKeepsItsBlocksPasses(t *testing.T) {
	b := newBench(t)
	b.cutOff()
	if v, err := b.judge("second"); err != nil || v.Files != 0 || v.Flushed < 3 || !strings.HasPrefix(v.String(), "no error") {
		t.Errorf("%+v, %v", v, err)
	}
	if v, err := b.judge("second"); v != nil || err != nil {
		t.Errorf("judged twice: %+v, %v", v, err)
	}
}

func TestEveryLossIsACacheError(t *testing.T) {
	for name, lose := range map[string]func(path string, old []byte) error{
		"all writes": func(path string, old []byte) error { return os.WriteFile(path, old, 0o600) },
		"the file":   func(path string, _ []byte) error { return os.Remove(path) },
		"its length": func(path string, _ []byte) error { return os.Truncate(path, 5000) },
	} {
		b := newBench(t)
		must(t, lose(ring{}.path(b.dir), b.cutOff()))
		if v, err := b.judge("second"); err != nil || v.Files != 1 || v.Lost < 3 {
			t.Fatalf("%s: %+v, %v", name, v, err)
		}
		b.await("cache error detected!")
	}
}

func TestWithoutARestartOrTheServersMemoryNothingIsProven(t *testing.T) {
	b, restarted := newBench(t), newBench(t)
	b.cutOff()
	restarted.dir = b.dir
	if v, err := restarted.judge("second"); !errors.Is(err, ErrForgotten) {
		t.Errorf("%+v, %v", v, err)
	}
	if v, err := b.judge("first"); err != nil || !strings.HasPrefix(v.String(), "inconclusive") {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestADiskThatIsNotMountedIsNotAccused(t *testing.T) {
	b := newBench(t)
	b.cutOff()
	path := ring{}.path(b.dir)
	must(t, os.Rename(path, path+".away"))
	c := b.dial("second")
	c.subject.Mount = "/elsewhere"
	if v, err := c.Judge(t.Context()); err == nil || !strings.Contains(err.Error(), "mount the disk") {
		t.Errorf("%+v, %v", v, err)
	}
	must(t, errors.Join(c.Close(), os.Rename(path+".away", path)))
	if v, err := b.judge("second"); err != nil || v == nil || v.Files != 0 {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestACheckThatIsEndedLeavesNothing(t *testing.T) {
	b := newBench(t)
	c := b.dial("first")
	if _, err := Dial(t.Context(), b.address, b.code, b.dir, Machine{}); !errors.Is(err, ErrBusy) {
		t.Errorf("a second client: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	_, err := c.Judge(t.Context())
	must(t, errors.Join(err, c.Write(ctx, 2, cancel), c.Close()))
	left, _ := os.ReadDir(b.dir)
	if v, err := b.judge("second"); v != nil || err != nil || len(left) > 0 {
		t.Errorf("%+v, %v, files %v", v, err, left)
	}
}

func TestOnlyWhoHasTheCodeIsServed(t *testing.T) {
	b := newBench(t)
	if _, err := Dial(t.Context(), b.address, NewCode(), b.dir, Machine{}); !errors.Is(err, ErrCode) {
		t.Errorf("another code: %v", err)
	}
	// A client with another code that does not mind the server's.
	config, err := NewCode().tlsConfig()
	must(t, err)
	config.VerifyConnection = nil
	conn, err := tls.Dial("tcp", b.address, config)
	must(t, err)
	defer conn.Close()
	if answer, err := newLink(conn).ask(request{Hello: &subject{}}); !errors.Is(err, ErrServer) {
		t.Errorf("%+v, %v", answer, err)
	}
	if typed, err := ParseCode(" " + strings.ToLower(b.code.String()) + "\n"); err != nil || typed != b.code {
		t.Errorf("%v, %v", typed, err)
	}
}

func TestOneAddressHasOnlySoManyConnectionsWithoutTheCode(t *testing.T) {
	s := &Server{unauthenticated: map[string]int{"192.0.2.1": maxUnauthenticated}}
	if s.admit(t.Context(), nil, "192.0.2.1") || s.unauthenticated["192.0.2.1"] != maxUnauthenticated {
		t.Errorf("admitted, or counted: %v", s.unauthenticated)
	}
}

func TestOnlyTheBlockInFlightMayBeTorn(t *testing.T) {
	r := ring{uuid.New(), 3}
	const newest = 2*ringBlocks + 5
	whole := r.filled()
	for number := int64(ringBlocks); number <= newest; number++ {
		r.encode(whole[place(number):][:blockSize], number)
	}
	for torn, want := range map[int64]finding{
		newest + 1:              {Last: newest},
		newest:                  {Last: newest - 1},
		newest - 1:              {Last: newest - 2, Gap: true},
		newest - ringBlocks + 2: {Last: newest - ringBlocks + 1, Gap: true},
	} {
		content := slices.Clone(whole)
		content[place(torn)+2000]++
		if got := r.find(content); got != want {
			t.Errorf("block %d is torn: %+v, want %+v", torn, got, want)
		}
	}
	if got := (ring{uuid.New(), 3}).find(whole); got.Last != -1 {
		t.Errorf("blocks of another round count: %+v", got)
	}
}

func TestBlocksAndMessagesKeepTheirFormat(t *testing.T) {
	round, block := uuid.MustParse("00112233-4455-6677-8899-aabbccddeeff"), make([]byte, blockSize)
	ring{round, 2}.encode(block, 1027)
	message, err := json.Marshal([]request{{Begin: &outline{round, 2}}, {Flushed: &flushed{1, 1027}}, {Found: []finding{{7, true}}}})
	must(t, err)
	got := fmt.Sprintf("%d %s %s", place(1027)/blockSize, hex.EncodeToString(block[:headerSize]), message)
	const want = `143 00112233445566778899aabbccddeeff02000000000000000304000000000000 ` +
		`[{"begin":{"round":"00112233-4455-6677-8899-aabbccddeeff","writers":2}},{"flushed":{"writer":1,"block":1027}},{"found":[{"last":7,"gap":true}]}]`
	if got != want {
		t.Error(got)
	}
}

func FuzzFind(f *testing.F) {
	f.Add(ring{}.filled()[:2*blockSize])
	f.Fuzz(func(t *testing.T, content []byte) {
		if found := (ring{}).find(content); found.Last < -1 {
			t.Errorf("%+v", found)
		}
	})
}

func FuzzRequests(f *testing.F) {
	f.Add(`{"hello":{}} {"begin":{"writers":1}} {"flushed":{"block":2000}} {"flushed":{"writer":1}} {"hello":{}} {"found":[{}]} {"end":true}`)
	f.Fuzz(func(t *testing.T, text string) {
		server := &Server{Report: func(line string) {
			if strings.ContainsAny(line, "\n\x1b") {
				t.Errorf("a client has written to the terminal: %q", line)
			}
		}}
		c := &session{Server: server}
		for messages := json.NewDecoder(strings.NewReader(text)); ; {
			var r request
			if messages.Decode(&r) != nil {
				return
			}
			if _, err := c.handle(r); err != nil {
				c.leave()
				c = &session{Server: server}
			}
		}
	})
}
