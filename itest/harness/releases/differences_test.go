package releases

import (
	"fmt"
	"testing"
)

func TestTheListIsValid(t *testing.T) {
	if _, err := parse(list); err != nil {
		t.Error(err)
	}
}

func TestEachEntryHasTheReasonAboveIt(t *testing.T) {
	all, err := parse("A heading.\n\nTwo\nlines.\n  0.4,0.5  a/b  TestC/d  exit code \\d\n\nOne.\n  0.1  e  TestF?  g\n")
	const want = `[{0.4 a/b TestC/d exit code \d Two lines. false} {0.5 a/b TestC/d exit code \d Two lines. false} {0.1 e TestF g One. true}]`
	if got := fmt.Sprint(all); err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	for _, text := range []string{"  0.4 a TestB c", "Why.\n  0.4 a TestB", "Why.\n  0.0 a TestB c", "Why.\n  0.4 a TestB ("} {
		if _, err := parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
