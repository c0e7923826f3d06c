package relay

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener
}

func TestDataArrivesIntactAndNotBeforeTheDelay(t *testing.T) {
	const delay = 20 * time.Millisecond
	echo, front := listen(t), listen(t)
	go func() {
		if conn, err := echo.Accept(); err == nil {
			_, _ = io.Copy(conn, conn)
			conn.Close()
		}
	}()
	var r Relay
	r.SetDelay(delay)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { r.Serve(ctx, front, echo.Addr().String()); close(ended) }()
	conn, err := net.Dial("tcp", front.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sent, got := make([]byte, 4<<20), make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	began := time.Now()
	go func() { _, _ = conn.Write(sent) }()
	if _, err := io.ReadFull(conn, got[:1]); err != nil || time.Since(began) < delay {
		t.Errorf("the first byte arrived after %v: %v", time.Since(began), err)
	}
	if _, err := io.ReadFull(conn, got[1:]); err != nil || !bytes.Equal(sent, got) {
		t.Errorf("the data differs: %v", err)
	}
	cancel()
	<-ended
}
