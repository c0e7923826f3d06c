package nbd

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"pstorage/blockstore/block"
)

// TestClientsOfAnExportThatGoesOnElsewhereAreToldNothing: a request is answered first, and by the
// end the volume is closed.
func TestClientsOfAnExportThatGoesOnElsewhereAreToldNothing(t *testing.T) {
	for _, cut := range []bool{false, true} {
		g := newHeldDevice(block.NewMemory(1 << 20))
		shelf := newShelf().add("demo", g, false)
		s, path := start(t, shelf, Limits{})
		p := connect(t, path, "demo", false)
		p.request(header{cmd: cmdRead, cookie: 3, length: 512}, nil)
		g.await(1)
		var open []*os.File
		if cut {
			open = s.Cut("demo")
			g.release(nil)
		} else {
			time.AfterFunc(0, func() { g.release(nil) })
		}
		more, err := s.Leave(t.Context(), "demo")
		if open = append(open, more...); err != nil || len(open) != 1 {
			t.Fatalf("%v; %d sockets are open", err, len(open))
		}
		<-shelf.closed
		if !cut {
			p.wantSimple(nbdOK, 3)
			p.read(512)
		}
		if err := p.SetReadDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if n, err := p.Read(make([]byte, 1)); n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("cut %v: the client hears %d bytes, %v", cut, n, err)
		}
		if err := errors.Join(open[0].Close(), p.SetReadDeadline(time.Time{})); err != nil {
			t.Fatal(err)
		}
		if n, err := p.Read(make([]byte, 1)); n > 0 || err != io.EOF {
			t.Errorf("cut %v: when it is closed, the client hears %d bytes, %v", cut, n, err)
		}
	}
}

// slowCatalog does not return an opened volume before proceed is closed.
type slowCatalog struct {
	block.Catalog
	opened, proceed chan struct{}
}

func (c slowCatalog) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	d, info, err := c.Catalog.Open(ctx, name)
	close(c.opened)
	<-c.proceed
	return d, info, err
}

func TestLeaveWaitsForAClientThatIsStillConnecting(t *testing.T) {
	shelf := newShelf().add("demo", block.NewMemory(1<<20), false)
	catalog := slowCatalog{shelf, make(chan struct{}), make(chan struct{})}
	s, path := startWith(t, Config{Catalog: catalog})
	refused := make(chan error, 1)
	go func() {
		_, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{})
		refused <- err
	}()
	<-catalog.opened
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Leave(expired, "demo"); err == nil {
		t.Error("Leave reports success while the volume is open")
	}
	close(catalog.proceed)
	if _, err := s.Leave(t.Context(), "demo"); err != nil {
		t.Fatal(err)
	}
	<-shelf.closed
	if <-refused == nil {
		t.Error("the client is served after Leave")
	}
}
