package fsm

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func consoleAccount(create bool, name, role, hash string) *fsmpb.SetConsoleAccount {
	return &fsmpb.SetConsoleAccount{Create: create, Account: &fsmpb.ConsoleAccount{Name: name, Role: role, Hash: []byte(hash)}}
}

func TestAConsoleAccountKeepsWhatIsNotChanged(t *testing.T) {
	b := newBench(t)
	b.level(t, consoleLevel)
	mustDo(t, b, consoleAccount(true, "bob", "viewer", "one"))
	mustDo(t, b, consoleAccount(true, "bob", "viewer", "one")) // the answer was lost
	b.refused(t, consoleAccount(true, "bob", "admin", "two"), ErrExists)
	mustDo(t, b, consoleAccount(false, "bob", "admin", ""))
	mustDo(t, b, consoleAccount(true, "ann", "viewer", "three"))
	mustDo(t, b, consoleAccount(false, "ann", "", "four"))
	mustDo(t, b, consoleAccount(true, "eve", "admin", "five"))
	mustDo(t, b, &fsmpb.DeleteConsoleAccount{Name: "eve"})
	got := ""
	_ = b.View(func(v *View) error {
		for _, a := range v.ConsoleAccounts() {
			got += fmt.Sprintf("%s %s %s; ", a.Name, a.Role, a.Hash)
		}
		return nil
	})
	if got != "ann viewer four; bob admin one; " {
		t.Error(got)
	}
	b.refused(t, &fsmpb.DeleteConsoleAccount{Name: "eve"}, ErrUnknownAccount)
	b.refused(t, consoleAccount(false, "eve", "admin", "six"), ErrUnknownAccount)
}

func TestConsoleAccountsAreBoundedAndNeedTheLevel(t *testing.T) {
	b := newBench(t)
	b.level(t, consoleLevel-1)
	b.refused(t, consoleAccount(true, "ann", "admin", "h"), ErrLevel)
	b = newBench(t)
	b.level(t, consoleLevel)
	for _, c := range []*fsmpb.SetConsoleAccount{{}, consoleAccount(true, "-a", "admin", "h"),
		consoleAccount(true, "a b", "admin", "h"), consoleAccount(true, "a", "root", "h"),
		consoleAccount(true, "a", "admin", ""), consoleAccount(true, "a", "admin", strings.Repeat("h", maxConsoleHash+1))} {
		b.refused(t, c, ErrInvalid)
	}
	for i := range maxConsoleAccounts {
		mustDo(t, b, consoleAccount(true, fmt.Sprint("a", i), "viewer", "h"))
	}
	b.refused(t, consoleAccount(true, "more", "viewer", "h"), ErrInvalid)
}
