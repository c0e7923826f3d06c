package snapshot_test

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func TestClonesInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "golden", "-s", "10G")
	s.Run("", "snapshot", "create", "golden", "--name", "v1", "-u", clitest.GuideFirst)
	var transcript strings.Builder
	for _, line := range []string{
		"clone golden@v1 vm1",
		"clone " + clitest.GuideFirst + " vm2 --replicas 2:1",
		"clone golden@v1 vm1",
		"clone golden@v2 vm3",
		"clone golden@ vm3",
		"clone golden@v1",
		"clone golden@v1 vm3 --chunk-size 1M",
		"clone golden@v1 pc01 vm1 pc02", // one of them exists already
	} {
		r := s.Run("", strings.Fields(line)...)
		r.Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "clones.txt", transcript.String())
}

// vm returns a session with a clone of 10 GiB, in chunks of 64 MiB.
func vm(t *testing.T) (*clitest.Session, *metapb.FileInfo) {
	s := clitest.NewSession(t)
	s.Run("", "create", "golden", "-s", "10G")
	s.Run("", "snapshot", "create", "golden", "--name", "v1")
	if r := s.Run("", "clone", "golden@v1", "vm"); r.Code != 0 {
		t.Fatal(r)
	}
	return s, s.Meta.Files["/vm"]
}

func TestAFlatteningIsWaitedFor(t *testing.T) { synctest.Test(t, aFlatteningIsWaitedFor) }

func aFlatteningIsWaitedFor(t *testing.T) {
	s, _ := vm(t)
	s.Meta.Looked = func(f *metapb.FileInfo) {
		if !f.Flattening {
			t.Error("it is waited for what nobody was told to do")
		}
		if f.Chunks += 60; f.Chunks > 120 {
			f.Parent, f.Flattening = nil, false
		}
	}
	r := s.Run("", "flatten", "vm")
	if want := "vm: 60 chunks in the clone, at most 100 left to copy\nvm: 120 chunks in the clone, at most 40 left to copy\n"; r.Code != 0 ||
		r.Out != "vm does not depend on a snapshot\n" || r.Err != want {
		t.Errorf("exit %d\n%s%s", r.Code, r.Out, r.Err)
	}
	s.Meta.Looked = nil
	if r := s.Run("", "flatten", "vm"); r.Code != 0 || r.Out != "vm does not depend on a snapshot\n" || r.Err != "" {
		t.Errorf("again: exit %d\n%s%s", r.Code, r.Out, r.Err)
	}
}

func TestAFlatteningThatIsCancelledEnds(t *testing.T) {
	synctest.Test(t, aFlatteningThatIsCancelledEnds)
}

func aFlatteningThatIsCancelledEnds(t *testing.T) {
	s, _ := vm(t)
	s.Meta.Looked = func(f *metapb.FileInfo) {
		s.Meta.Looked = nil
		if r := s.Run("", "flatten", "vm", "--cancel"); r.Code != 0 || r.Out != "vm is a clone of golden@v1\n" || f.Flattening {
			t.Errorf("exit %d\n%s%s", r.Code, r.Out, r.Err)
		}
	}
	if r := s.Run("", "flatten", "vm"); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "canceled") || r.Out != "" {
		t.Errorf("exit %d\n%s%s", r.Code, r.Out, r.Err)
	}
	if r := s.Run("", "flatten", "none"); r.Code != cmdutil.ExitNotFound {
		t.Error(r)
	}
}

// The client that flattens has gone, and its lease with it: the command repeats its request.
func TestAHolderThatLeavesIsReplaced(t *testing.T) { synctest.Test(t, aHolderThatLeavesIsReplaced) }

func aHolderThatLeavesIsReplaced(t *testing.T) {
	s, _ := vm(t)
	looks := 0
	s.Meta.Looked = func(f *metapb.FileInfo) {
		if s.Meta.Snaps.Flattens > 1 {
			f.Parent = nil
		}
		looks++
	}
	if r := s.Run("", "flatten", "vm"); r.Code != 0 || looks != 11 {
		t.Errorf("exit %d after %d looks\n%s%s", r.Code, looks, r.Out, r.Err)
	}
}

// A command that the signal killed would leave the clone open.
func TestASignalEndsAFlatteningInOrder(t *testing.T) {
	s, _ := vm(t)
	s.Meta.Looked = func(*metapb.FileInfo) {
		s.Meta.Looked = nil
		if err := syscall.Kill(syscall.Getpid(), syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	}
	if r := s.Run("", "flatten", "vm"); r.Code != 128+int(syscall.SIGTERM) || !strings.Contains(r.Err, "interrupted") {
		t.Errorf("exit %d\n%s%s", r.Code, r.Out, r.Err)
	}
}
