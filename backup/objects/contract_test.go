package objects_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/itest/harness/s3"
)

// contract lists what every Store must do. Each test gets an empty store.
var contract = map[string]func(*testing.T, objects.Store){
	"RoundTrip":   testRoundTrip,
	"WriteOnce":   testWriteOnce,
	"RacingPuts":  testRacingPuts,
	"Ranges":      testRanges,
	"Missing":     testMissing,
	"List":        testList,
	"ListPages":   testListPages,
	"Keys":        testKeys,
	"Canceled":    testCanceled,
	"PutsDeletes": testPutsBesideDeletes,
}

func runContract(t *testing.T, newStore func(*testing.T) objects.Store) {
	for name, test := range contract {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newStore(t))
		})
	}
}

func TestMemoryKeepsTheContract(t *testing.T) {
	runContract(t, func(*testing.T) objects.Store { return objectstest.NewMemory() })
}

func TestDirectoryKeepsTheContract(t *testing.T) {
	runContract(t, func(t *testing.T) objects.Store { return open(t, objects.Location{URL: t.TempDir()}) })
}

func TestLimitKeepsTheContract(t *testing.T) {
	runContract(t, func(*testing.T) objects.Store { return objects.Limit(objectstest.NewMemory(), 1<<40) })
}

func TestS3KeepsTheContract(t *testing.T) {
	runContract(t, func(t *testing.T) objects.Store {
		endpoint, stop := s3.NewProxy(s3.NewFake()).Listen()
		t.Cleanup(stop)
		return open(t, s3.Admin.Location(endpoint, "s3://backups"))
	})
}

func TestSeaweedFS(t *testing.T) {
	t.Parallel()
	server := s3.Run(t)
	must(t, server.CreateLockedBucket(t.Context(), "locked"))
	as := func(t *testing.T, user s3.Credentials, url string) objects.Store {
		return open(t, user.Location(server.Endpoint, url))
	}
	runContract(t, func(t *testing.T) objects.Store { return as(t, s3.Admin, "s3://backups/a b+ü/"+t.Name()) })
	t.Run("ObjectLock", func(t *testing.T) {
		t.Parallel()
		testWriteOnce(t, as(t, s3.Admin, "s3://locked/once"))
		testMissing(t, as(t, s3.Admin, "s3://locked/missing"))
	})
	t.Run("Ransomware", func(t *testing.T) {
		t.Parallel()
		testRansomware(t, server)
	})
	t.Run("AppendOnly", func(t *testing.T) {
		s := as(t, s3.AppendOnly, "s3://backups/append")
		put(t, s, "a", "b")
		wantKeys(t, s, "", "a", "b")
		wantError(t, s.Delete(t.Context(), "a"), objects.ErrDenied, "bucket policy")
		wantData(t, s, "a", []byte("a"))
	})
	t.Run("WrongCredentials", func(t *testing.T) {
		s := as(t, s3.Credentials{AccessKey: s3.Admin.AccessKey, SecretKey: "wrong"}, "s3://backups")
		allFail(t, s, objects.ErrDenied, "Check the secret key")
		s = as(t, s3.Credentials{AccessKey: "unknown", SecretKey: "wrong"}, "s3://backups")
		allFail(t, s, objects.ErrDenied, "Check the access key")
	})
	t.Run("MissingBucket", func(t *testing.T) {
		_, err := keys(t.Context(), as(t, s3.Admin, "s3://missing"), "")
		wantError(t, err, objects.ErrNoBucket, "create the bucket")
	})
}

func testRoundTrip(t *testing.T, s objects.Store) {
	for _, size := range []int{0, 1, 5<<20 + 1} {
		key, data := fmt.Sprint("a/b/", size), random(size)
		must(t, s.Put(t.Context(), key, data))
		clear(data)
		wantData(t, s, key, random(size))
		for info, err := range s.List(t.Context(), key) {
			must(t, err)
			if info.Size != int64(size) || time.Since(info.Modified).Abs() > time.Hour {
				t.Errorf("listed %+v for %d new bytes", info, size)
			}
		}
	}
	wantError(t, s.Put(t.Context(), "large", make([]byte, objects.MaxSize+1)), objects.ErrSize, "")
	wantKeys(t, s, "", "a/b/0", "a/b/1", "a/b/5242881")
}

func testWriteOnce(t *testing.T, s objects.Store) {
	put(t, s, "a/b", "a/b")
	wantError(t, s.Put(t.Context(), "a/b", []byte("a/c")), objects.ErrExists, "a/b")
	wantData(t, s, "a/b", []byte("a/b"))
	must(t, s.Delete(t.Context(), "a/b"))
	must(t, s.Put(t.Context(), "a/b", []byte("new")))
	wantData(t, s, "a/b", []byte("new"))
}

func testRacingPuts(t *testing.T, s objects.Store) {
	var writers sync.WaitGroup
	var winners atomic.Int32
	for i := range 3 {
		writers.Go(func() {
			data := random(1000 + i)
			if err := s.Put(t.Context(), "a/b", data); err != nil {
				wantError(t, err, objects.ErrExists, "")
				return
			}
			winners.Add(1)
			wantData(t, s, "a/b", data)
		})
	}
	writers.Wait()
	if winners.Load() != 1 {
		t.Errorf("%d writers created the object", winners.Load())
	}
}

func testRanges(t *testing.T, s objects.Store) {
	data := random(1000)
	must(t, s.Put(t.Context(), "a", data))
	for _, r := range [][2]int{{0, 1}, {0, 1000}, {999, 1}, {17, 500}, {1000, 0}} {
		p := make([]byte, r[1])
		if err := s.ReadAt(t.Context(), "a", p, int64(r[0])); err != nil || !bytes.Equal(p, data[r[0]:][:r[1]]) {
			t.Errorf("range %v is wrong: %v", r, err)
		}
	}
	for _, r := range [][2]int64{{0, 1001}, {999, 2}, {1000, 1}, {5000, 10}, {1001, 0}, {-1, 1}, {1<<63 - 1, 2}} {
		wantError(t, s.ReadAt(t.Context(), "a", make([]byte, r[1]), r[0]), objects.ErrSize, "")
	}
	must(t, s.Put(t.Context(), "empty", nil))
	wantError(t, s.ReadAt(t.Context(), "empty", make([]byte, 1), 0), objects.ErrSize, "")
}

func testMissing(t *testing.T, s objects.Store) {
	wantKeys(t, s, "")
	put(t, s, "a/deleted")
	for _, key := range []string{"a/deleted", "a/deleted", "b/c/never"} {
		must(t, s.Delete(t.Context(), key))
		_, err := s.Get(t.Context(), key)
		wantError(t, err, objects.ErrNotFound, key)
		wantError(t, s.ReadAt(t.Context(), key, make([]byte, 1), 0), objects.ErrNotFound, key)
	}
	wantKeys(t, s, "")
}

func testList(t *testing.T, s objects.Store) {
	all := []string{"a/a", "a/a-b", "a/b/c", "a/b/d", "a/b0", "a0", "ab/a", "b"}
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(len(all)) {
		put(t, s, all[i])
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "a/b/", "a/b/c", "b/", "c", "c/d/"} {
		other := func(key string) bool { return !strings.HasPrefix(key, prefix) }
		wantKeys(t, s, prefix, slices.DeleteFunc(slices.Clone(all), other)...)
	}
	for info, err := range s.List(t.Context(), "a/") {
		if err != nil || info.Key != "a/a" {
			t.Errorf("the first object is %q: %v", info.Key, err)
		}
		break
	}
}

// testListPages lists more than S3's page of 1,000 keys, and deletes around the page's end.
func testListPages(t *testing.T, s objects.Store) {
	var all, listed []string
	var writers errgroup.Group
	writers.SetLimit(16)
	for i := range 1010 {
		key := fmt.Sprintf("%d/%04d", i/600, i)
		all = append(all, key)
		writers.Go(func() error { return s.Put(t.Context(), key, nil) })
	}
	must(t, writers.Wait())
	for info, err := range s.List(t.Context(), "") {
		must(t, err)
		if listed = append(listed, info.Key); len(listed) > 990 {
			must(t, s.Delete(t.Context(), info.Key))
		}
	}
	if !slices.Equal(listed, all) {
		t.Errorf("the listing has %d of %d keys, or another order", len(listed), len(all))
	}
}

func testKeys(t *testing.T, s objects.Store) {
	longest := strings.Repeat("a", 255) + "/" + strings.Repeat("b", 254) + "/c"
	put(t, s, longest)
	for _, key := range []string{"", "/a", "a/", "a//b", "../a", ".tmp/a", "A", "a b", longest + "c", strings.Repeat("a", 256)} {
		_, err := s.Get(t.Context(), key)
		if err == nil || errors.Is(err, objects.ErrNotFound) || s.Put(t.Context(), key, nil) == nil || s.Delete(t.Context(), key) == nil {
			t.Errorf("the key %q is accepted", key)
		}
	}
	wantKeys(t, s, "", longest)
}

func testCanceled(t *testing.T, s objects.Store) {
	put(t, s, "a")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, operation := range operations {
		wantError(t, operation(ctx, s), context.Canceled, "")
	}
	wantKeys(t, s, "", "a")
}

func testPutsBesideDeletes(t *testing.T, s objects.Store) {
	var users errgroup.Group
	for i := range 4 {
		users.Go(func() (err error) {
			key := fmt.Sprint("a/b/", i)
			for round := 0; round < 20 && err == nil; round++ {
				err = s.Put(t.Context(), key, nil)
				_, readErr := s.Get(t.Context(), key)
				err = errors.Join(err, readErr, s.Delete(t.Context(), key))
			}
			return err
		})
	}
	must(t, users.Wait())
	wantKeys(t, s, "")
}

// operations has one call of each method.
var operations = map[string]func(context.Context, objects.Store) error{
	"Put":    func(ctx context.Context, s objects.Store) error { return s.Put(ctx, "b", []byte("b")) },
	"ReadAt": func(ctx context.Context, s objects.Store) error { return s.ReadAt(ctx, "a", make([]byte, 1), 0) },
	"Delete": func(ctx context.Context, s objects.Store) error { return s.Delete(ctx, "c") },
	"Get": func(ctx context.Context, s objects.Store) error {
		_, err := s.Get(ctx, "a")
		return err
	},
	"List": func(ctx context.Context, s objects.Store) error {
		_, err := keys(ctx, s, "")
		return err
	},
}

func allFail(t *testing.T, s objects.Store, kind error, text string) {
	t.Helper()
	for _, operation := range operations {
		wantError(t, operation(t.Context(), s), kind, text)
	}
}

func open(t *testing.T, l objects.Location) objects.Store {
	t.Helper()
	s, err := objects.Open(l)
	must(t, err)
	return s
}

// put creates objects that contain their keys.
func put(t *testing.T, s objects.Store, keys ...string) {
	t.Helper()
	for _, key := range keys {
		must(t, s.Put(t.Context(), key, []byte(key)))
	}
}

func keys(ctx context.Context, s objects.Store, prefix string) (all []string, _ error) {
	for info, err := range s.List(ctx, prefix) {
		if err != nil {
			return all, err
		}
		all = append(all, info.Key)
	}
	return all, nil
}

func random(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(data)
	return data
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantKeys(t *testing.T, s objects.Store, prefix string, want ...string) {
	t.Helper()
	if got, err := keys(t.Context(), s, prefix); err != nil || !slices.Equal(got, want) {
		t.Errorf("prefix %q lists %q, %v; want %q", prefix, got, err, want)
	}
}

func wantData(t *testing.T, s objects.Store, key string, want []byte) {
	t.Helper()
	if got, err := s.Get(t.Context(), key); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes that differ from the %d written: %v", key, len(got), len(want), err)
	}
}

// wantError checks that err contains text, and that it wraps kind unless that is nil.
func wantError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if err == nil || kind != nil && !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %q; want %v with %q", fmt.Sprint(err), kind, text)
	}
}
