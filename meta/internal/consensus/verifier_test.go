package consensus

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
)

// The answer to a question from before a call proves nothing to it. Callers that come while a
// question is under way share the next one.
func TestAVerificationBeginsAfterTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := verifier{asking: new(sync.WaitGroup)}
		asked := 0
		answer := make(chan error)
		ask := func() error { asked++; return <-answer }
		results := make(chan error, 10)
		call := func() { results <- v.do(context.Background(), ask) }
		go call()
		synctest.Wait()
		for range 5 {
			go call()
		}
		synctest.Wait()
		answer <- nil
		if err := <-results; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(results) != 0 {
			t.Fatal("a later call took an earlier answer")
		}
		lost := errors.New("deposed")
		answer <- lost
		for range 5 {
			if err := <-results; err != lost {
				t.Fatalf("%v, want %v", err, lost)
			}
		}
		if asked != 2 {
			t.Errorf("asked %d times for six calls", asked)
		}
	})
}
