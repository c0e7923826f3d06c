package boltsum

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"

	"pstorage/internal/damagetest"
)

var twinned = [][]byte{[]byte("small"), []byte("large")}

// lookups returns the results of all kinds of reads, up to the first that meets damage.
func lookups(db *DB) (results []string, err error) {
	err = db.View(func(tx *bolt.Tx) error {
		note := func(key, value []byte) { results = append(results, string(key)+"="+string(value)) }
		for _, name := range twinned {
			b := OpenBucket(tx, name)
			c := b.Cursor()
			for n := range 101 {
				key := fmt.Appendf(nil, "%060d", n)
				note(key, b.Get(key))
				note(c.Seek(key))
				note(c.Next())
			}
			note(c.Last())
			note(c.Prev())
			note(c.First())
		}
		return nil
	})
	return results, err
}

func TestADatabaseThatIsDamagedWhileOpenReadsRightOrNotAtAll(t *testing.T) {
	path, _ := filled(t, 1, 4)
	other, _ := filled(t, 2, 5)
	db, err := Open(path, Options{Bolt: quick.Bolt, Twinned: twinned})
	must(t, err)
	defer db.Close()
	must(t, db.Change(churn(rand.New(rand.NewPCG(3, 0)), 100, 20)))
	want, err := lookups(db)
	good, errGood := os.ReadFile(path)
	foreign, errForeign := os.ReadFile(other)
	file, errFile := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, errors.Join(err, errGood, errForeign, errFile))
	defer file.Close()
	found := 0
	for damage, bad := range damagetest.Variants(good, foreign, 4) {
		if len(bad) < len(good) {
			continue
		}
		_, err := file.WriteAt(bad, 0)
		must(t, err)
		got, err := lookups(db)
		if errors.Is(err, ErrDamaged) {
			found++
		} else {
			must(t, err)
		}
		if !slices.Equal(got, want[:len(got)]) {
			t.Errorf("%s changes a result", damage)
		}
	}
	if found == 0 {
		t.Error("no damage was found")
	}
}

func TestACursorContinuesAfterChangesOfItsBucket(t *testing.T) {
	path, all := filled(t, 1, 4)
	db, err := bolt.Open(path, 0, &quick.Bolt)
	must(t, err)
	defer db.Close()
	name := []byte("large")
	must(t, RenewTwin(db, name))
	visited := 0
	must(t, db.Update(func(tx *bolt.Tx) error {
		b := OpenBucket(tx, name)
		return errors.Join(b.ForEach(func(key, _ []byte) error {
			if visited++; visited%3 == 0 {
				return b.Put(bytes.Clone(key[:visited%50+1]), nil)
			}
			return b.Delete(key)
		}), Compare(tx, name))
	}))
	if want := len(all) - 2; visited != want { // without the seal and the small bucket
		t.Errorf("visited %d of %d entries", visited, want)
	}
}

func TestTwinsAreRenewedAfterAnOlderVersion(t *testing.T) {
	path, o := filepath.Join(t.TempDir(), "db"), Options{Bolt: quick.Bolt, Twinned: twinned}
	for seed := range uint64(3) {
		db, err := Open(path, o)
		must(t, err)
		_, err = lookups(db)
		must(t, err)
		must(t, db.Change(churn(rand.New(rand.NewPCG(seed, 0)), 100, 20)))
		if seed == 1 {
			must(t, db.Update(func(tx *bolt.Tx) error { return churn(rand.New(rand.NewPCG(9, 0)), 100, 20)(&Tx{Tx: tx}) }))
		}
		must(t, db.Close())
	}
}
