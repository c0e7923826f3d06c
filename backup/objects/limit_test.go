package objects_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/itest/harness/s3"
)

func TestLimitIsSharedByReadsAndWrites(t *testing.T) {
	for name, newStore := range map[string]func(*testing.T) objects.Store{
		"Memory":    func(*testing.T) objects.Store { return objectstest.NewMemory() },
		"Directory": func(t *testing.T) objects.Store { return open(t, objects.Location{URL: t.TempDir()}) },
		"S3":        func(t *testing.T) objects.Store { return newLab(t) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Each transfer takes much longer than the stall timeout.
				s, data, start := objects.Limit(newStore(t), 1000), random(100_000), time.Now()
				var users sync.WaitGroup
				for i := range 2 {
					users.Go(func() {
						key := fmt.Sprint(i)
						must(t, s.Put(t.Context(), key, data))
						wantData(t, s, key, data)
						must(t, s.ReadAt(t.Context(), key, make([]byte, 50_000), 1))
					})
				}
				users.Wait()
				if took := time.Since(start); (took - 500*time.Second).Abs() > 2*time.Second {
					t.Errorf("500 kB took %v at 1 kB/s", took)
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				wantError(t, s.Put(ctx, "canceled", data), context.DeadlineExceeded, "")
			})
		})
	}
}

func TestLimitPacesWithinAnObject(t *testing.T) {
	inLab(t, "", func(t *testing.T, l *lab) {
		const limit = 1 << 20
		l.Inject(s3.Always(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
			for last := time.Now(); ; last = time.Now() {
				if _, err := io.CopyN(io.Discard, r.Body, limit/2); err != nil {
					return
				}
				if took := time.Since(last); (took - time.Second/2).Abs() > time.Second/10 {
					t.Errorf("half a second of traffic arrived in %v", took)
				}
			}
		}))
		must(t, objects.Limit(l, limit).Put(t.Context(), "b", make([]byte, 4*limit)))
	})
}
