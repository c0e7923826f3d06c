package join

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// pipes is a listener of connections within the process, for virtual time.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipes"} }

// visit connects a machine that wants to join, and says nothing.
func (p pipes) visit(t *testing.T) net.Conn {
	t.Helper()
	near, far := net.Pipe()
	p <- far
	c, err := transport.Stranger(t.Context(), near, "", func(tls.ConnectionState) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestSilentMachinesAreFewAndDoNotStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHouse(t, "pcs1", "password")
		node, p := h.Join("server", trust.Metadata), make(pipes)
		service := &Service{Cluster: h, Node: node, Log: slog.New(slog.DiscardHandler)}
		l := (&transport.Endpoint{Node: node, Log: service.Log}).Listen(p, nil, service.Serve)
		defer l.Close()
		begin, first := time.Now(), p.visit(t)
		for range maxExchanges - 1 {
			defer p.visit(t).Close()
		}
		synctest.Wait()
		if m, err := receive(p.visit(t)); err != nil || !errors.Is(m.(*Refused), ErrNotNow) {
			t.Errorf("one too many: %+v, %v", m, err)
		}
		if _, err := first.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || time.Since(begin) != exchangeTimeout {
			t.Errorf("%v after %v", err, time.Since(begin))
		}
	})
}

// A guess counts before it is answered. So who asks a hundred times at once gets no more answers.
func TestGuessesAtOnceCountLikeOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, limits := newHouse(t, "pcs1", "password"), &Limits{}
		request, err := trust.NewRequest()
		if err != nil {
			t.Fatal(err)
		}
		share, err := ByPassword(machine, request, "guess", nil).Next(&Salt{h.secret.Salt, h.secret.Rounds})
		if err != nil {
			t.Fatal(err)
		}
		var sessions []*Session
		for range 100 {
			s := &Session{Cluster: h, Limits: limits}
			s.Answer(context.Background(), &Begin{version, "pcs1"})
			sessions = append(sessions, s)
		}
		answered := 0
		for _, s := range sessions {
			switch m := s.Answer(context.Background(), share).(type) {
			case *Answer:
				answered++
			case *Refused:
				if !errors.Is(m, ErrWait) || m.Wait != 1 {
					t.Errorf("it is told %v", m)
				}
			}
		}
		if answered != ofAddress.free+1 {
			t.Errorf("%d were answered", answered)
		}
	})
}
