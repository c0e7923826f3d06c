package cs

import (
	"net"
	"testing"
)

func TestAServerKeepsItsPortUnlessThatIsTaken(t *testing.T) {
	s := &Server{cfg: Config{Dir: t.TempDir()}}
	listen := func() net.Listener {
		l, err := s.listenAtSavedPort("127.0.90.1") // no other test takes ports of this address
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	listen()
	replacement := listen()
	replacement.Close()
	if got, want := listen().Addr().String(), replacement.Addr().String(); got != want {
		t.Errorf("the server listens at %s after a restart, want %s", got, want)
	}
}
