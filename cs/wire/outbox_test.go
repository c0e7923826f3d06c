package wire

import (
	"net"
	"runtime"
	"testing"
	"testing/synctest"
)

func TestHasLeftWaitsOnlyForTheCurrentSystemCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 { // hasLeft has to find that the first byte is not accounted for, and then wait for mu
			o := &outbox{}
			o.changed.L = &o.mu
			o.mu.Lock()
			end := o.push([]byte{1}, nil)
			o.push([]byte{2}, nil)
			o.gather()
			answer := make(chan bool, 1)
			go func() { answer <- o.hasLeft(end) }()
			for range 10 {
				runtime.Gosched()
			}
			o.n = 1
			o.account(nil)
			o.gather()
			o.mu.Unlock()
			synctest.Wait()
			if len(answer) == 0 {
				t.Error("a call that sends other bytes is waited for")
			}
			o.mu.Lock()
			o.account(nil)
			o.mu.Unlock()
			if !<-answer {
				t.Error("the first byte has left, and it is denied")
			}
		}
	})
}

// The server may answer one request of a joined Write, and read the rest only after the client has
// taken that reply.
func TestARequestHasLeftWhileItsJoinedWriteIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		o, err := newOutbox(client, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer o.stop(ErrClosed)
		defer client.Close()
		o.mu.Lock()
		end := o.push([]byte{1}, nil)
		o.push([]byte{2}, nil)
		o.flushUnlock()
		if _, err := server.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		answer := make(chan bool, 1)
		go func() { answer <- o.hasLeft(end) }()
		synctest.Wait()
		if len(answer) == 0 || !<-answer {
			t.Error("the reply to the first request is refused until the second request has been read")
		}
	})
}
