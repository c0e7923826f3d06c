package fsm

import (
	"fmt"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"

	"pstorage/meta/fsm/fsmpb"
)

func binds(volume string, owner uint64) *fsmpb.Command {
	b := &fsmpb.NbdBinding{Export: "vm1", Client: "10.0.0.7", Volume: volume, Owner: owner}
	return &fsmpb.Command{Command: &fsmpb.Command_BindNbdClient{BindNbdClient: b}}
}

func unbinds(owner uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_UnbindNbdClient{UnbindNbdClient: binds("", owner).GetBindNbdClient()}}
}

func TestAnNBDBindingLastsUntilItsLatestOwnerEndsIt(t *testing.T) {
	b := newBench(t)
	b.refused(t, binds("old", 1), ErrLevel)
	b.level(t, BindingLevel)
	finds := func(c *fsmpb.Command, want string) {
		t.Helper()
		if got := must[*fsmpb.NbdBinding](t, b, c).Volume; got != want {
			t.Errorf("%v finds %q, want %q", c, got, want)
		}
	}
	finds(binds("old", 1), "")
	finds(binds("old", 1), "")    // the reply was lost
	finds(binds("old", 2), "old") // the client has failed over
	mustDo(t, b, unbinds(1))
	finds(binds("new", 3), "old")
	mustDo(t, b, unbinds(3))
	finds(binds("new", 3), "old")
	mustDo(t, b, unbinds(2))
	finds(binds("new", 3), "")
	b.refused(t, binds("", 1), ErrInvalid)
	b.refused(t, binds("new", 0), ErrInvalid)
	b.check(t)
}

func TestOnlyARefusedNBDClientCanBeUnblocked(t *testing.T) {
	b := newBench(t)
	b.level(t, BindingLevel)
	mustDo(t, b, binds("old", 1))
	b.refused(t, unbinds(0), ErrNotBlocked)
	mustDo(t, b, binds("new", 2))
	mustDo(t, b, binds("old", 1)) // the volume has its name again
	b.refused(t, unbinds(0), ErrNotBlocked)
	mustDo(t, b, binds("new", 2))
	mustDo(t, b, unbinds(0))
	b.refused(t, unbinds(0), ErrNotBlocked)
	mustDo(t, b, binds("new", 3))
	b.refused(t, unbinds(0), ErrNotBlocked) // a repeated command must not expose the new guest
	if got := must[*fsmpb.NbdBinding](t, b, binds("newer", 4)).Volume; got != "new" {
		t.Errorf("the new guest is bound to %q", got)
	}
	b.check(t)
}

func TestRandomPortsOfOneInitiatorCrowdOutNoOtherClaim(t *testing.T) {
	b := newBench(t)
	b.level(t, ClaimLevel)
	for i := range 2 * maxPorts {
		c := binds("old", 1)
		if i > 0 {
			c.GetBindNbdClient().Client = fmt.Sprintf("iqn.test:a,i,0x80%010x", 100-i)
		}
		mustDo(t, b, c)
	}
	err := b.db.View(func(btx *bolt.Tx) error {
		all := clientClaimTable{open(btx)}.records().keys(nil)
		if newest := fmt.Sprintf("%010x", 101-2*maxPorts); len(all) != 1+maxPorts || !strings.HasSuffix(string(all[1]), newest) {
			t.Errorf("claims %q", all)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestABoundedTableForgetsItsOldestRecord(t *testing.T) {
	err := newBench(t).db.Update(func(btx *bolt.Tx) error {
		table, kept := boundedTable{open(btx), "test/", 3}, ""
		for _, key := range "abcad-ce" {
			if key == '-' {
				table.delete([]byte("c"))
				continue
			}
			table.put([]byte{byte(key)}, &fsmpb.NbdBinding{Owner: 1})
		}
		for _, key := range "abcde" {
			if table.get([]byte{byte(key)}, &fsmpb.NbdBinding{}) {
				kept += string(key)
			}
		}
		if keys := keysWith(table.tx.cluster, []byte("test/")); kept != "cde" || len(keys) != 2+3*len(kept) {
			t.Errorf("kept %q in keys %q", kept, keys)
		}
		return table.tx.err
	})
	if err != nil {
		t.Fatal(err)
	}
}
