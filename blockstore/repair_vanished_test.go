package blockstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func TestRequestsFailOnlyOnceAllServersDenyHavingTheChunk(t *testing.T) {
	for name, c := range map[string]struct {
		servers, down int
		want          error
	}{"one replica": {1, 0, errVanished}, "three replicas": {3, 0, errVanished}, "a server is down": {3, 1, block.ErrUnavailable}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(c.servers, testSize, c.servers, 1)
				v := k.written(t, OpenOptions{WaitLimit: time.Minute})
				defer k.end(v)
				for _, s := range k.servers[:c.down] {
					s.kill(false)
				}
				for _, s := range k.servers[c.down:] {
					s.set(func() { clear(s.replicas) })
				}
				for _, r := range []*block.Request{blocktest.Read(0, block.Size), blocktest.Write(0, make([]byte, block.Size)), blocktest.Read(0, 512)} {
					began := time.Now()
					if blocktest.Do(v, r); !errors.Is(r.Err, c.want) || time.Since(began) > time.Minute+2*lastBackoff {
						t.Errorf("%v ends with %v after %v", r.Op, r.Err, time.Since(began))
					}
				}
			})
		})
	}
}

func TestNoRequestWaitsForADroppedServerOfAVanishedChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 1)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.servers[0].kill(false)
		k.servers[0].set(func() { k.servers[0].dropped = true })
		k.servers[1].set(func() { clear(k.servers[1].replicas) })
		blocktest.Do(v, &block.Request{Op: block.Flush})
		for _, r := range []*block.Request{blocktest.Read(0, block.Size), blocktest.Write(0, make([]byte, block.Size))} {
			if blocktest.Do(v, r); !errors.Is(r.Err, errVanished) {
				t.Errorf("%v ends with %v", r.Op, r.Err)
			}
		}
	})
}
