package polling

import (
	"net"
	"runtime"
	"syscall"
	"testing"
)

// blockingReaderOn returns a function that waits on one end of a connection, and the other end.
func blockingReaderOn(t *testing.T) (d *BlockingReader, receive func() (int, syscall.Errno), other net.Conn) {
	procs := runtime.GOMAXPROCS(2) // with one processor, no reader waits in a system call
	t.Cleanup(func() { runtime.GOMAXPROCS(procs) })
	taken, other := connected(t, "unix", TakeBlocking)
	if !Blocks(taken) {
		t.Fatal("the socket does not make a system call wait")
	}
	d = new(BlockingReader)
	return d, func() (int, syscall.Errno) { return d.Receive(uintptr(taken.(*Conn).socket), make([]byte, 1)) }, other
}

func TestADozerReceivesWhatComes(t *testing.T) {
	_, receive, other := blockingReaderOn(t)
	came := make(chan int)
	for i := range 1000 {
		go func() {
			n, errno := 0, syscall.EAGAIN
			for errno == syscall.EAGAIN { // the sender has taken longer than a BlockingReader waits
				n, errno = receive()
			}
			came <- n
		}()
		say1(t, other)
		if n := <-came; n != 1 {
			t.Fatalf("message %d: %d bytes", i, n)
		}
	}
}

func TestADozerSoonGivesUpOnASilentClient(t *testing.T) {
	d, receive, other := blockingReaderOn(t)
	for range 7 { // 1, 3, 7, 15, 31, 63 and 63 waits are slept through
		if n, errno := receive(); errno != syscall.EAGAIN {
			t.Fatalf("%d bytes came: %v", n, errno)
		}
		for i := range d.backoff.next {
			if _, errno := receive(); d.backoff.skip != d.backoff.next-i-1 || errno != syscall.EAGAIN {
				t.Fatalf("wait %d of %d was not slept through: %v", i+1, d.backoff.next, errno)
			}
		}
	}
	if d.backoff.next != maxSkipped {
		t.Errorf("sleeps through %d waits", d.backoff.next)
	}
	say1(t, other)
	if n, errno := receive(); n != 1 {
		t.Errorf("never tries again: %v", errno)
	}
}

func TestNotAllReadersDozeAtATime(t *testing.T) {
	d, receive, other := blockingReaderOn(t)
	say1(t, other)
	some := int32(runtime.GOMAXPROCS(0) / 2)
	blockingReaders.Add(some)
	defer blockingReaders.Add(-some)
	if _, errno := receive(); errno != syscall.EAGAIN {
		t.Errorf("a reader dozes beside %d others: %v", some, errno)
	}
	if blockingReaders.Load() != some || d.backoff.skip != 0 {
		t.Errorf("%d are counted, %d waits to be slept through", blockingReaders.Load(), d.backoff.skip)
	}
}
