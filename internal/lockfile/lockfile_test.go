package lockfile

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneHoldsTheLockAtATime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	first, err := Take(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = Take(path); !errors.Is(err, ErrHeld) || !strings.Contains(err.Error(), strconv.Itoa(os.Getpid())) {
		t.Fatalf("second lock: %v; want ErrHeld with the owner's number", err)
	}
	if pid, held := Held(path); !held || pid != os.Getpid() {
		t.Errorf("held %v by %d, want by %d", held, pid, os.Getpid())
	}
	first.Release()
	if pid, held := Held(path); held || pid != 0 {
		t.Errorf("after release, held %v by %d", held, pid)
	}
	second, err := Take(path)
	if err != nil {
		t.Fatalf("lock after release: %v", err)
	}
	second.Release()
}

func TestWhoOnlyLooksKeepsNobodyFromTheLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	ctx, stop := context.WithCancel(t.Context())
	looked := make(chan struct{})
	go func() {
		defer close(looked)
		for ctx.Err() == nil {
			Held(path)
		}
	}()
	for range 300 {
		lock, err := Take(path)
		if err != nil {
			t.Error(err)
			break
		}
		lock.Release()
	}
	stop()
	<-looked
}

// Released daemons call flock(2) on the open file, so both kinds of lock must exclude each other.
func TestLocksByPathAndByFileExcludeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "lock")
		lock, err := Take(path)
		if err != nil {
			t.Fatal(err)
		}
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if shared, awaited := TryRLock(file), Await(t.Context(), file, time.Second); shared != ErrHeld || awaited != ErrHeld {
			t.Errorf("while the lock is held: %v, %v", shared, awaited)
		}
		time.AfterFunc(time.Second, lock.Release)
		if err := Await(t.Context(), file, time.Minute); err != nil {
			t.Fatal(err)
		}
		if _, err := Take(path); !errors.Is(err, ErrHeld) {
			t.Errorf("Take of a locked file: %v", err)
		}
	})
}
