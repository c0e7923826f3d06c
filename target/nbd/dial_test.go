package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/clock"
)

func TestExportsOfAServerAreListed(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	all, err := Exports(t.Context(), "unix:"+path)
	if err != nil || len(all) != 2 {
		t.Fatal(all, err)
	}
	if e := all[0]; e.Name != "demo" || e.Size != 1<<20 || e.ReadOnly() || !e.MultiConn() || e.MinBlock != minimumBlock {
		t.Errorf("%+v", e)
	}
	if e := all[1]; e.Name != "fixed" || !e.ReadOnly() {
		t.Errorf("%+v", e)
	}
}

func TestDialLeavesAConnectionForRequests(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	c, e, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{1}})
	if err != nil || e.Size != 1<<20 || e.Name != "demo" {
		t.Fatal(e, err)
	}
	p := &peer{t, c}
	defer p.Close()
	p.request(header{cmd: cmdRead, cookie: 7, offset: 512, length: 512}, nil)
	p.wantSimple(nbdOK, 7)
	if got := p.read(512); !bytes.Equal(got, bytes.Repeat([]byte{1}, 512)) {
		t.Error("other data read")
	}
}

func TestDialSaysWhyThereIsNoExport(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	_, tlsPath := startWith(t, Config{Catalog: demo(t), TLS: TLS{Mode: TLSRequire}})
	for _, x := range []struct {
		address, export string
		want            error
		text            string
	}{
		{"unix:" + path, "nothing", ErrNoExport, `export "nothing"`},
		{"unix:" + path, strings.Repeat("x", maxString+1), ErrNoExport, "maximum name length"},
		{"unix:" + tlsPath, "demo", ErrNeedsTLS, "TLS"},
		{"unix:" + filepath.Join(t.TempDir(), "none"), "demo", nil, "no such file"},
	} {
		_, _, err := Dial(t.Context(), x.address, x.export, Session{})
		if err == nil || x.want != nil && !errors.Is(err, x.want) || !strings.Contains(err.Error(), x.text) {
			t.Errorf("%s %.20s: %v", x.address, x.export, err)
		}
	}
}

// mute describes no volume, like a catalog whose metadata servers do not answer.
type mute struct{ *shelf }

func (m mute) Lookup(context.Context, string) (block.VolumeInfo, error) {
	return block.VolumeInfo{}, m.refuse
}

func TestAVolumeThatCannotBeHadNowIsNotMissing(t *testing.T) {
	s := demo(t)
	_, path := startWith(t, Config{Catalog: mute{s}})
	s.refuse = errors.New("in use by host b")
	_, _, opened := Dial(t.Context(), "unix:"+path, "demo", Session{})
	_, listed := Exports(t.Context(), "unix:"+path)
	for _, err := range []error{opened, listed} {
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "in use by host b") {
			t.Error(err)
		}
	}
}

func TestDialEndsWithItsContext(t *testing.T) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "silent"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		if c, err := l.Accept(); err == nil {
			cancel()
			io.Copy(io.Discard, c)
			c.Close()
		}
	}()
	if _, _, err := Dial(ctx, "unix:"+l.Addr().String(), "demo", Session{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// A client with several servers to choose from tries the next.
func TestAServerThatSaysNothingIsGivenUpSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		d, start := newClientHandshake(t.Context(), near), time.Now()
		if err := d.end(d.greet()); !errors.Is(err, ErrServer) || time.Since(start) > 10*time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

// A request of a replaced connection takes effect before the server accepts the new one, or never.
func TestANewConnectionWaitsForWhatTheOldOneHasUnderWay(t *testing.T) {
	g := newHeldDevice(block.NewMemory(1 << 20))
	_, path := start(t, newShelf().add("demo", g, false), Limits{})
	old, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{1}})
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	(&peer{t, old}).request(header{cmd: cmdWrite, cookie: 1, length: 512}, make([]byte, 512))
	g.await(1)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, _, err := Dial(ctx, "unix:"+path, "demo", Session{Identity: Identity{2}, Replaces: []Identity{{1}}}); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("let in while a request of the connection before is under way: %v", err)
	}
	if n, err := old.Read(make([]byte, 1)); n > 0 || err == nil {
		t.Error("the old connection lives")
	}
	g.release(nil)
	c, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{3}, Replaces: []Identity{{1}, {2}, {9}}})
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}

// The Linux kernel sends the unanswered requests of a connection that it has given up on another
// connection of the device, before anything can replace the old one.
func TestNothingIsBegunThatIsReadFromAConnectionGivenUp(t *testing.T) {
	m := block.NewMemory(1 << 20)
	g := newHeldDevice(m)
	s := newShelf().add("demo", g, false)
	_, path := start(t, s, Limits{Requests: 1})
	c, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{1}})
	if err != nil {
		t.Fatal(err)
	}
	old := &peer{t, c}
	old.request(header{cmd: cmdWrite, cookie: 1, offset: 4096, length: 512}, make([]byte, 512))
	g.await(1)
	old.request(header{cmd: cmdWrite, cookie: 2, length: 512}, bytes.Repeat([]byte{1}, 512)) // waits until the first is done
	old.Close()
	submit(t, m, &block.Request{Op: block.Write, Length: 512, Data: bytes.Repeat([]byte{2}, 512)}) // what the client has written since
	g.release(nil)
	<-s.closed
	got := make([]byte, 512)
	submit(t, m, &block.Request{Op: block.Read, Length: 512, Data: got})
	if got[0] != 2 {
		t.Errorf("a write that the client has sent again on another connection took effect after a later one: %d", got[0])
	}
}

// The server learns that a client has closed a connection only after it has read everything that
// the client has sent before. If it has read nothing for long, it cannot know.
func TestNothingIsBegunOnceAClientMustHaveGivenTheConnectionUp(t *testing.T) {
	for name, requests := range map[string]int{"requests": 1, "memory": 8} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const size = 30 << 20
				g := newHeldDevice(block.NewMemory(size))
				one := encodeRequest(header{cmd: cmdWrite, length: size}, make([]byte, size))
				c := reelConn(t, newMemoryLink([][]byte{one, one, one}), g, features{})
				c.server.limits.Requests, c.named = requests, true
				ended := make(chan error, 1)
				go func() { ended <- c.serve() }()
				synctest.Wait()
				first := g.take(false)
				time.Sleep(RequestTime)
				g.finish(first, nil)
				synctest.Wait()
				if n := len(g.take(false)); n > 0 {
					t.Errorf("%d requests are begun that were read %v after the first", n, RequestTime)
				}
				if err := <-ended; !errors.Is(err, errGivenUp) {
					t.Error(err)
				}
			})
		})
	}
}

// While a server is suspended, its clients fill the sockets, give up, and send everything again to
// another server. The end of their connections comes after these requests. It does not matter
// whether the reader or the heartbeat runs first.
func TestNothingIsBegunThatWasSentToAServerThatWasStopped(t *testing.T) {
	for _, how := range []struct{ clockFirst, suspended bool }{{}, {clockFirst: true}, {suspended: true}, {true, true}} {
		w := &witness{Device: block.NewMemory(1 << 20)}
		l := newMemoryLink([][]byte{encodeRequest(header{cmd: cmdWrite, length: 512}, make([]byte, 512))})
		l.keep = true
		c := reelConn(t, l, w, features{})
		c.named = true
		c.server.addConn(c, nil, &use{})
		if how.suspended {
			c.server.lastHeartbeat.Store(max(1, int64(c.server.clock.Now())))
			clock.Suspend(RequestTime)
		} else {
			c.server.lastHeartbeat.Store(int64(c.server.clock.Now() - RequestTime))
		}
		if how.clockFirst {
			c.server.cancel() // otherwise it would continue
			c.server.heartbeat()
		}
		if err := c.serve(); !errors.Is(err, errGivenUp) || len(w.take()) > 0 || len(l.out) > 0 {
			t.Errorf("%+v: the connection ends with %v; answered %x", how, err, l.out)
		}
	}
}

func TestAConnectionThatIsBeingMadeIsReplacedToo(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	p := dial(t, path)
	p.greet(flagFixedNewstyle | flagNoZeroes)
	id := Identity{5}
	p.option(optReplace, id[:])
	p.wantReply(optReplace, repAck)
	c, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{6}, Replaces: []Identity{id}})
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	p.wantEnd()
}

func TestAnIdentityIsOneConnections(t *testing.T) {
	_, path := start(t, demo(t), Limits{})
	id := Identity{1}
	p := dial(t, path)
	p.greet(flagFixedNewstyle | flagNoZeroes)
	for _, x := range []struct {
		data []byte
		want uint32
	}{{nil, repErrInvalid}, {id[:15], repErrInvalid}, {make([]byte, (2+maxReplaced)*identitySize), repErrInvalid},
		{append(id[:], id[:]...), repAck}, {id[:], repErrInvalid}} {
		p.option(optReplace, x.data)
		p.wantReply(optReplace, x.want)
	}
	if _, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: id}); !errors.Is(err, ErrRefused) {
		t.Errorf("a second connection with the identity: %v", err)
	}
}

// FuzzDial accepts any answer of a server.
func FuzzDial(f *testing.F) {
	be := binary.BigEndian
	greeting := be.AppendUint16(be.AppendUint64(be.AppendUint64(nil, magicServer), magicOption), flagFixedNewstyle|flagNoZeroes)
	reply := func(option, kind uint32, data []byte) []byte {
		b := be.AppendUint32(be.AppendUint32(be.AppendUint64(nil, magicReply), option), kind)
		return append(be.AppendUint32(b, uint32(len(data))), data...)
	}
	info := append(be.AppendUint64([]byte{0, infoExport}, 1<<20), 0, 1)
	f.Add(greeting, false)
	f.Add(bytes.Join([][]byte{greeting, reply(optReplace, repErrUnsup, nil), reply(optGo, repInfo, info), reply(optGo, repAck, nil)}, nil), false)
	f.Add(bytes.Join([][]byte{greeting, reply(optReplace, repAck, nil), reply(optGo, repErrUnknown, []byte("no"))}, nil), false)
	f.Add(bytes.Join([][]byte{greeting, reply(optList, repServer, []byte("\x00\x00\x00\x01v")),
		reply(optList, repAck, nil), reply(optInfo, repInfo, info), reply(optInfo, repAck, nil)}, nil), true)
	f.Fuzz(func(t *testing.T, in []byte, list bool) {
		near, far := net.Pipe()
		go io.Copy(io.Discard, far)
		go func() {
			far.Write(in)
			far.Close()
		}()
		d := newClientHandshake(t.Context(), near)
		err := d.greet()
		if err == nil {
			if list {
				_, err = d.exports()
			} else if err = d.identify(Session{Identity: Identity{1}}); err == nil {
				_, err = d.info(optGo, "demo")
			}
		}
		if d.end(err) == nil {
			near.Close()
		}
		far.Close()
	})
}
