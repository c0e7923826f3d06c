package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/s3"
)

// parallelScenarios lets one scenario wait for retries while another works.
const parallelScenarios = 3

// A scenario starts with one backup of the lab's volume, and returns what it has shown. Afterwards
// the repository must be intact and accept another backup.
type scenario struct {
	name string
	run  func(*lab) (string, error)
}

var scenarios = []scenario{
	{"outage", (*lab).outage},
	{"kill-create", (*lab).killCreate},
	{"kill-prune", (*lab).killPrune},
	{"kill-restore", (*lab).killRestore},
	{"damage", (*lab).damage},
	{"flaky", (*lab).flaky},
	{"bad-input", (*lab).badInput},
	{"expired", (*lab).expired},
	{"full", (*lab).full},
	{"append-only", (*lab).appendOnly},
	{"object-lock", (*lab).objectLock},
}

// Faults runs the scenarios whose names match, each with a volume of this size, and reports a line
// for each. It returns how many it has run.
func (s *Site) Faults(ctx context.Context, match *regexp.Regexp, size int64, seed uint64, report func(string)) (count int, _ error) {
	var group errgroup.Group
	group.SetLimit(parallelScenarios)
	errs := make([]error, len(scenarios))
	for i, c := range scenarios {
		if !match.MatchString(c.name) {
			continue
		}
		count++
		group.Go(func() error {
			result, err := s.runScenario(ctx, c, size, rand.New(rand.NewPCG(seed, uint64(i))))
			if err != nil {
				errs[i], result = fmt.Errorf("%s: %w", c.name, err), "failed"
			}
			report(c.name + ": " + result)
			return nil
		})
	}
	if _ = group.Wait(); count == 0 {
		return 0, fmt.Errorf("no scenario matches %q", match)
	}
	return count, errors.Join(errs...)
}

func (s *Site) runScenario(ctx context.Context, c scenario, size int64, random *rand.Rand) (result string, err error) {
	l := &lab{repository: s.repository(c.name), ctx: ctx, proxy: s3.NewProxy(s.Server.Forward()),
		volume: c.name, random: random, data: make([]byte, max(size/mib, 4)*mib)}
	var stop func()
	l.endpoint, stop = l.proxy.Listen()
	defer stop()
	if err = l.prepare(); err == nil {
		result, err = c.run(l)
	}
	if err != nil {
		return "", err
	}
	l.proxy.Inject(nil)
	return result, steps(l.changing(.1), l.backUp, l.verify)
}

// allRefuse checks that every command that opens the repository fails with text.
func (l *lab) allRefuse(r repository, text string) (err error) {
	for _, args := range [][]string{{"create", l.volume}, {"list"}, {"check"}, pruneArguments, l.restoreArguments()} {
		err = errors.Join(err, r.refuses(l.ctx, text, args...))
	}
	return err
}

func (l *lab) badInput() (string, error) {
	wrongPassword, wrongKey, noBucket, noRepository := l.repository, l.repository, l.repository, l.repository
	wrongPassword.passwordFile = filepath.Join(l.site.dir, "wrong-password")
	wrongKey.user.SecretKey = "wrong-secret"
	noBucket.bucket = "missing"
	noRepository.prefix = "missing"
	return "a wrong password or key and a missing bucket or repository are reported", errors.Join(
		os.WriteFile(wrongPassword.passwordFile, []byte("wrong-password\n"), 0o600),
		l.allRefuse(wrongPassword, "password is wrong"),
		wrongPassword.refuses(l.ctx, "already exists", "init"),
		l.allRefuse(wrongKey, "Check the secret key"),
		l.allRefuse(noBucket, "create the bucket"),
		noBucket.refuses(l.ctx, "create the bucket", "init"),
		l.allRefuse(noRepository, "no backup repository"))
}

// afterFirstPack applies a fault to all requests that follow the first one for a pack.
func afterFirstPack(fault s3.Fault) s3.Rule {
	var seen bool
	return func(r s3.Request) s3.Fault {
		if seen {
			return fault
		}
		seen = r.Method != "LIST" && strings.Contains(r.Key, "/packs/")
		return nil
	}
}

// interruptCreate checks that a backup fails with text under a rule, and changes no earlier backup.
func (l *lab) interruptCreate(rule s3.Rule, text string) error {
	if err := l.changing(1)(); err != nil {
		return err
	}
	l.proxy.Inject(rule)
	if err := l.refuses(l.ctx, text, "create", l.volume); err != nil {
		return err
	}
	return l.verify()
}

func (l *lab) expired() (string, error) {
	if err := l.interruptCreate(afterFirstPack(s3.Expired), "expired"); err != nil {
		return "", err
	}
	l.proxy.Inject(afterFirstPack(s3.Expired))
	err := errors.Join(l.refuses(l.ctx, "expired", l.restoreArguments()...), l.allRefuse(l.repository, "expired"))
	l.proxy.Inject(nil)
	return "a backup and a restore stop when the credentials expire, and then resume", errors.Join(err, l.restoreVolume())
}

func (l *lab) outage() (string, error) {
	if err := l.interruptCreate(afterFirstPack(s3.SlowDown), "SlowDown"); err != nil {
		return "", err
	}
	l.proxy.Inject(s3.Always(s3.Reset))
	return "persistent 503 responses and resets end with an error", l.refuses(l.ctx, "unavailable", "list")
}

// full emulates a quota that admits a write only if deletions have made space for it.
func (l *lab) full() (string, error) {
	if err := steps(l.changing(1), l.backUp); err != nil {
		return "", err
	}
	if err := l.interruptCreate(s3.OnMethod(s3.Full, "PUT"), "full"); err != nil {
		return "", err
	}
	if err := l.interruptCreate(afterFirstPack(s3.Full), "full"); err != nil {
		return "", err
	}
	before, err := l.snapshot()
	if err != nil {
		return "", err
	}
	l.proxy.Inject(quota(l.prefix, before))
	if err := steps(l.restoreVolume, l.prune); err != nil {
		return "", err
	}
	after, err := l.snapshot()
	if err == nil && before.size()-after.size() < len(l.data) {
		err = fmt.Errorf("pruning a full store reduced it only from %d to %d bytes", before.size(), after.size())
	}
	return "a backup fails, while a restore works and a prune frees space", err
}

// quota limits a repository to the size of its current contents.
func quota(prefix string, contents snapshot) s3.Rule {
	sizes, free := map[string]int64{}, int64(0)
	for key, data := range contents {
		sizes[prefix+"/"+key] = int64(len(data))
	}
	return func(r s3.Request) s3.Fault {
		switch {
		case r.Method == "DELETE":
			free += sizes[r.Key]
			delete(sizes, r.Key)
		case r.Method == "PUT" && r.Bytes > free:
			return s3.Full
		case r.Method == "PUT":
			free, sizes[r.Key] = free-r.Bytes, r.Bytes
		}
		return nil
	}
}

func (s snapshot) size() (total int) {
	for _, data := range s {
		total += len(data)
	}
	return total
}

// flaky fails the first attempt of about every third request.
func (l *lab) flaky() (string, error) {
	faults := []s3.Fault{s3.SlowDown, s3.Reset, s3.LoseReply, s3.Truncate}
	random := rand.New(rand.NewPCG(l.random.Uint64(), 0))
	failed := map[string]bool{}
	var injected atomic.Int64
	l.proxy.Inject(func(r s3.Request) s3.Fault {
		request := r.Method + r.Key
		if failed[request] = !failed[request] && random.IntN(3) == 0; !failed[request] {
			return nil
		}
		return faults[int(injected.Add(1))%len(faults)]
	})
	check := func() error { return l.do(l.ctx, "check") }
	err := steps(l.changing(.5), l.backUp, l.restoreVolume, l.prune, check)
	return fmt.Sprintf("create, restore, prune and check succeed through %d 503 responses, resets, "+
		"lost replies and truncated responses", injected.Load()), err
}

// damage truncates and alters each object in turn.
func (l *lab) damage() (string, error) {
	if err := steps(l.changing(.5), l.backUp); err != nil {
		return "", err
	}
	intact, err := l.snapshot()
	if err != nil {
		return "", err
	}
	var cases, refused int
	for _, key := range slices.Sorted(maps.Keys(intact)) {
		data := intact[key]
		altered := bytes.Clone(data)
		altered[l.random.IntN(len(data))] ^= 1 << l.random.IntN(8)
		for _, broken := range [][]byte{data[:len(data)/2], altered} {
			contents := maps.Clone(intact)
			contents[key] = broken
			n, err := l.restoreDamaged(contents, key)
			if err != nil {
				return "", fmt.Errorf("with %d of the %d bytes of %s: %w", len(broken), len(data), key, err)
			}
			cases, refused = cases+1, refused+n
		}
	}
	return fmt.Sprintf("%d truncated or altered objects, %d restores refused, none wrong, and the next backup is complete",
		cases, refused), steps(func() error { return l.heal(intact) }, func() error { return l.reset(intact) })
}

// restoreDamaged checks that each backup is restored correctly or refused, and that check reports
// the damage if it affects a backup or a pack. It returns the number of refusals.
func (l *lab) restoreDamaged(contents snapshot, key string) (refused int, _ error) {
	if err := l.reset(contents); err != nil {
		return 0, err
	}
	for _, b := range l.saved {
		err := l.restoreFile(b)
		if _, failed := errors.AsType[*failure](err); failed {
			refused++
		} else if err != nil {
			return 0, err
		}
	}
	if refused == 0 && !strings.HasPrefix(key, "packs/") {
		return 0, nil
	}
	return refused, l.refuses(l.ctx, "", "check")
}

// heal damages all packs, and checks that the backup after a check does not depend on them.
func (l *lab) heal(intact snapshot) error {
	defer func(before []saved) { l.saved = before }(l.saved)
	contents := maps.Clone(intact)
	for key, data := range intact {
		if strings.HasPrefix(key, "packs/") {
			contents[key] = bytes.Clone(data)
			contents[key][len(data)/2]++
		}
	}
	return steps(
		func() error { return l.reset(contents) },
		func() error { return l.refuses(l.ctx, "cannot be restored", "check") },
		l.backUp, l.restoreVolume)
}

func (l *lab) appendOnly() (string, error) {
	l.user, l.prefix = s3.AppendOnly, l.prefix+"-user"
	if err := steps(l.initialize, l.changing(.5), l.backUp, l.restoreVolume); err != nil {
		return "", err
	}
	err := errors.Join(
		l.refuses(l.ctx, "denied", "delete", l.saved[0].name(), "--yes"),
		l.refuses(l.ctx, "denied", pruneArguments...),
		l.verify())
	l.user = s3.Admin
	err = errors.Join(err, l.prune())
	l.user = s3.AppendOnly
	return "init, create, restore and check work, and only other credentials can delete", err
}

func (l *lab) objectLock() (string, error) {
	l.bucket = "locked"
	if err := l.site.Server.CreateLockedBucket(l.ctx, l.bucket); err != nil {
		return "", err
	}
	return "init, create, restore, prune and check work in compliance mode",
		steps(l.initialize, l.changing(.5), l.backUp, l.verify, l.prune, l.restoreVolume, l.checkLocked)
}

// checkLocked checks that the server refuses to delete any version that the commands have written.
func (l *lab) checkLocked() error {
	client, locked := l.site.Server.Client, 0
	for object := range client.ListObjectsIter(l.ctx, l.bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		if object.Err != nil {
			return object.Err
		}
		if object.IsDeleteMarker || strings.HasSuffix(object.Key, "/") {
			continue
		}
		if client.RemoveObject(l.ctx, l.bucket, object.Key, minio.RemoveObjectOptions{VersionID: object.VersionID}) == nil {
			return fmt.Errorf("%s was not locked", object.Key)
		}
		locked++
	}
	if locked == 0 {
		return errors.New("the locked bucket is empty")
	}
	return nil
}
