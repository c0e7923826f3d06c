package boltsum

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"

	"pstorage/internal/damagetest"
)

var quick = Options{Bolt: bolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true, PageSize: minPageSize}}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// churn changes an inline bucket and a large one, some of whose values span pages.
func churn(random *rand.Rand, keys, deletePercent int) func(*Tx) error {
	return func(tx *Tx) error {
		small, large := []byte("small"), []byte("large")
		_, errSmall := tx.CreateBucketIfNotExists(small)
		_, errLarge := tx.CreateBucketIfNotExists(large)
		err := errors.Join(errSmall, errLarge, tx.Put(small, []byte("n"), fmt.Append(nil, random.Int())))
		for i, from := 0, random.IntN(keys); i < keys/2 && err == nil; i++ {
			n := (from + i) % keys
			key, size := fmt.Appendf(nil, "%060d", n), random.IntN(20)
			if n%100 == 0 {
				size += minPageSize
			}
			if random.IntN(100) < deletePercent {
				err = tx.Delete(large, key)
			} else {
				err = tx.Put(large, key, bytes.Repeat([]byte{byte(random.Int())}, size))
			}
		}
		return err
	}
}

func entries(t testing.TB, db *DB) map[string]string {
	all := map[string]string{}
	must(t, db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			return b.ForEach(func(key, _ []byte) error { all[string(name)+"/"+string(key)] = string(b.Get(key)); return nil })
		})
	}))
	return all
}

func filled(t testing.TB, seed uint64, transactions int) (path string, all map[string]string) {
	path = filepath.Join(t.TempDir(), "db")
	db, err := Open(path, quick)
	must(t, err)
	defer db.Close()
	random := rand.New(rand.NewPCG(seed, 0))
	for range transactions {
		must(t, db.Change(churn(random, 100, 10)))
	}
	return path, entries(t, db)
}

func TestADamagedDatabaseOpensUnchangedOrNotAtAll(t *testing.T) {
	for _, transactions := range []int{4, 5} { // so that each meta page is the newer one
		path, want := filled(t, 1, transactions)
		foreign, _ := filled(t, 2, 9*transactions-35)
		damagetest.Sweep(t, path, foreign, 8, func(damage string) {
			db, err := Open(path, quick)
			if errors.Is(err, ErrDamaged) {
				return
			}
			must(t, err)
			defer db.Close()
			if !maps.Equal(entries(t, db), want) {
				t.Errorf("%s changes the content", damage)
			}
			must(t, db.Change(churn(rand.New(rand.NewPCG(3, 0)), 100, 50)))
		})
	}
}

func TestAnIntactDatabaseAlwaysOpens(t *testing.T) {
	path, random := filepath.Join(t.TempDir(), "db"), rand.New(rand.NewPCG(1, 0))
	for range 60 {
		db, err := Open(path, quick)
		must(t, err)
		change := churn(random, 2+random.IntN(4000), []int{0, 0, 50, 98, 100}[random.IntN(5)])
		must(t, db.Change(change))
		for range random.IntN(3) { // as an older version does
			must(t, db.Update(func(tx *bolt.Tx) error { return change(&Tx{Tx: tx}) }))
		}
		must(t, db.Close())
	}
}

func TestOnlyTheLossOfTheNewerMetaPageNeedsASalvage(t *testing.T) {
	for page, want := range []error{ErrDamaged, nil} {
		path, _ := filled(t, 1, 4)
		data, err := os.ReadFile(path)
		must(t, err)
		clear(data[page*minPageSize:][:minPageSize])
		must(t, os.WriteFile(path, data, 0o600))
		if _, err := verify(path, quick); !errors.Is(err, want) {
			t.Errorf("page %d: %v, want %v", page, err, want)
		}
		db, err := Open(path, Options{Bolt: quick.Bolt, Salvage: true})
		must(t, err)
		must(t, db.Close())
		_, err = verify(path, quick)
		must(t, err)
	}
}

func TestTheFormatOfASealStaysTheSame(t *testing.T) {
	const want = "5053424f4c54534d0700000000000000f643c0e78766c7fabb272f49a7779e63"
	if got := hex.EncodeToString(seal{7, hash([]byte("bucket"), []byte("key"), []byte("value"))}.encode()); got != want {
		t.Errorf("got %s", got)
	}
}

func FuzzVerify(f *testing.F) {
	path, _ := filled(f, 1, 2)
	good, err := os.ReadFile(path)
	must(f, err)
	f.Add(uint(2*minPageSize), []byte{1})
	f.Fuzz(func(t *testing.T, at uint, patch []byte) {
		data := bytes.Clone(good)
		copy(data[at%uint(len(data)):], patch)
		if _, err := (file{bytes.NewReader(data), minPageSize, uint64(len(data) / minPageSize)}).verify(false); err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatal(err)
		}
	})
}
