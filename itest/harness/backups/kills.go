package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"

	"pstorage/admin/views"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/s3"
)

// maxKills bounds the requests of one command.
const maxKills = 200

// killAt runs a command and kills it with SIGKILL when the server has executed request n, before
// the reply. It reports false if the command has succeeded with fewer requests.
func (l *lab) killAt(n int, args ...string) (killed bool, _ error) {
	ctx, kill := context.WithCancel(l.ctx)
	defer kill()
	l.proxy.Inject(s3.At(func(_ http.ResponseWriter, r *http.Request, server http.Handler) {
		server.ServeHTTP(httptest.NewRecorder(), r)
		kill()
		<-r.Context().Done()
	}, n))
	err := l.do(ctx, args...)
	l.proxy.Inject(nil)
	l.proxy.Drain()
	if ctx.Err() != nil {
		return true, l.ctx.Err()
	}
	return false, err
}

// killEach kills a command at its first request, then at its second, and so on until it succeeds.
// It calls before and after around each run.
func (l *lab) killEach(args []string, before, after func() error) (kills int, _ error) {
	for ; kills < maxKills; kills++ {
		var killed bool
		run := func() (err error) {
			killed, err = l.killAt(kills+1, args...)
			return err
		}
		if err := steps(before, run, after); err != nil {
			return kills, fmt.Errorf("with a kill at request %d: %w", kills+1, err)
		}
		if !killed {
			return kills, nil
		}
	}
	return kills, fmt.Errorf("backup %s needs more than %d requests", args[0], maxKills)
}

func (l *lab) killCreate() (string, error) {
	kills, err := l.killEach([]string{"create", l.volume}, l.changing(.8), func() error {
		// The next backup may reuse the uploads of the killed one, and the prune must keep them.
		return steps(l.adopt, l.verify, l.backUp, l.prune, func() error { return l.restoreFile(l.latest()) })
	})
	return fmt.Sprintf("killed at each of %d requests", kills), err
}

func (l *lab) killPrune() (string, error) {
	// The prune has to delete some packs and rewrite others.
	if err := steps(l.changing(1), l.backUp, l.changing(.5), l.backUp); err != nil {
		return "", err
	}
	all := l.saved
	start, err := l.snapshot()
	if err != nil {
		return "", err
	}
	kills, err := l.killEach(pruneArguments, func() error { return l.reset(start) }, func() error {
		left, err := l.snapshot()
		if err != nil || maps.EqualFunc(left, start, bytes.Equal) {
			return err
		}
		list, err := l.backups(l.ctx, "list")
		if err != nil {
			return err
		}
		// A backup that is still listed must be restorable, and the latest must not be deleted.
		l.saved = slices.DeleteFunc(slices.Clone(all), func(b saved) bool {
			listed := slices.ContainsFunc(list, func(other views.Backup) bool { return other.ID == b.ID })
			return !listed && b.ID != all[len(all)-1].ID
		})
		return steps(l.verify, l.expireLocks, l.prune, func() error { return l.restoreFile(l.latest()) })
	})
	return fmt.Sprintf("killed at each of %d requests", kills), err
}

// expireLocks checks that the lock of a killed prune is reported, and removes it instead of waiting
// for it to expire.
func (l *lab) expireLocks() error {
	store, err := l.store()
	if err != nil {
		return err
	}
	for lock, err := range store.List(l.ctx, "locks/") {
		if err == nil {
			err = errors.Join(l.refuses(l.ctx, "lock expires", pruneArguments...), store.Delete(l.ctx, lock.Key))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *lab) killRestore() (string, error) {
	if err := steps(l.changing(.2), l.backUp); err != nil {
		return "", err
	}
	nothing := func() error { return nil }
	toVolume, err := l.killEach(l.restoreArguments(), nothing, func() error {
		// The volume must be complete if it can be opened.
		switch err := l.checkVolume(l.site.Cluster.NBD(l.restoredVolume())); {
		case errors.Is(err, nbd.ErrRefused):
			return l.restoreVolume()
		case err != nil:
			return err
		}
		return l.site.deleteVolume(l.ctx, l.restoredVolume())
	})
	if err != nil {
		return "", err
	}
	toFile, err := l.killEach([]string{"restore", l.latest().name(), "--file", l.imagePath()}, nothing, func() error {
		if _, err := l.checkImage(l.latest()); err != nil {
			return err
		}
		return l.restoreFile(l.latest())
	})
	return fmt.Sprintf("killed at each of %d requests to a volume and %d to a file", toVolume, toFile), err
}
