package fsm

import (
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
)

// claimOf claims key n. Its digest and its nonce equal the key.
func claimOf(n int, at time.Duration) *fsmpb.ClaimKey {
	return &fsmpb.ClaimKey{Key: requestKey(n), Digest: requestKey(n), Nonce: requestKey(n), Time: int64(at)}
}

func completion(n int, response string) *fsmpb.CompleteKey {
	return &fsmpb.CompleteKey{Key: requestKey(n), Nonce: requestKey(n), Response: []byte(response)}
}

func stepCommand(n, step int, c any) *fsmpb.Command {
	command := wrap(c)
	command.Request = &fsmpb.Request{Key: requestKey(step), Time: 1, Claim: requestKey(n), Nonce: requestKey(n)}
	return command
}

func (b *bench) claimed(t *testing.T, keys ...int) (found []bool) {
	t.Helper()
	b.check(t)
	b.inspect(t, func(v *View) {
		for _, n := range keys {
			found = append(found, claimTable{v.txn}.get(requestKey(n)) != nil)
		}
	})
	return found
}

func TestAKeyKeepsItsFirstNonceStepsAndResponse(t *testing.T) {
	b := requestBench(t, automationLevel)
	create := &fsmpb.CreateNode{Path: "/v", Size: 1 << 30}
	b.refused(t, stepCommand(1, 1, create), ErrClaimEnded)
	mustDo(t, b, claimOf(1, 1))
	again, other := claimOf(1, 2), claimOf(1, 2)
	again.Nonce, other.Digest = requestKey(9), requestKey(9)
	if got := must[*fsmpb.KeyRecord](t, b, again); !slices.Equal(got.Nonce, requestKey(1)) || got.Complete {
		t.Errorf("claimed again: %v", got)
	}
	b.refused(t, other, ErrExists)

	b.refused(t, stepCommand(1, 1, &fsmpb.CreateNode{Path: "/missing/v"}), ErrNotFound)
	first := must[*File](t, b, stepCommand(1, 1, create))
	mustDo(t, b, &fsmpb.RemoveNode{Path: "/v"})
	b.refused(t, stepCommand(1, 1, create), ErrConflict)
	b.inspect(t, func(v *View) {
		if result, found := v.StepResult(requestKey(1), requestKey(1)); !found || !slices.Equal(result.(*File).UUID, first.UUID) {
			t.Errorf("the step has the result %v", result)
		}
	})

	for _, response := range []string{"first", "second"} {
		if got := must[*fsmpb.KeyRecord](t, b, completion(1, response)); string(got.Response) != "first" || len(got.Steps) > 0 {
			t.Errorf("completed: %v", got)
		}
	}
	b.refused(t, stepCommand(1, 1, create), ErrClaimEnded)
	b.check(t)
}

func TestKeysExpire(t *testing.T) {
	b := requestBench(t, automationLevel)
	for n, at := range []time.Duration{time.Second, time.Minute, ClaimRetention + time.Second} {
		mustDo(t, b, claimOf(n, at))
	}
	if got := b.claimed(t, 0, 1, 2); !slices.Equal(got, []bool{false, true, true}) {
		t.Errorf("kept: %v", got)
	}
	reused := claimOf(1, ClaimRetention+time.Minute)
	reused.Digest, reused.Nonce = requestKey(9), requestKey(9)
	mustDo(t, b, reused)
	b.refused(t, stepCommand(1, 1, reply(1)), ErrClaimEnded) // an attempt of the expired request
	b.refused(t, completion(1, "late"), ErrClaimEnded)
	if _, _, log := b.remembered(t, 0); log.Newest != time.Duration(reused.Time) {
		t.Errorf("the next leader resumes the clock at %v", log.Newest)
	}
	b.check(t)
}

func TestKeysTakeBoundedSpaceAtTheCostOfTheLargestOwner(t *testing.T) {
	if effort.Short(t) {
		t.Skip("it writes 128 MiB")
	}
	const size = 8 << 20
	b := requestBench(t, automationLevel)
	modest := claimOf(0, 1)
	modest.Key[0] = 1
	mustDo(t, b, modest)
	for n := range maxClaimBytes / size {
		mustDo(t, b, claimOf(n, time.Duration(n+2)))
		mustDo(t, b, stepCommand(n, 1, reply(size)))
		b.log = nil
	}
	if got := b.claimed(t, 0, 1); !slices.Equal(got, []bool{false, true}) {
		t.Errorf("kept: %v", got)
	}
	b.inspect(t, func(v *View) {
		if (claimTable{v.txn}).get(modest.Key) == nil {
			t.Error("the only key of another owner was evicted")
		}
	})
}

func TestOneKeyIsBounded(t *testing.T) {
	b := requestBench(t, automationLevel)
	b.refused(t, &fsmpb.ClaimKey{Time: 1}, ErrInvalid)
	mustDo(t, b, claimOf(1, 1))
	for step := range maxSteps {
		mustDo(t, b, stepCommand(1, step, reply(1)))
	}
	b.refused(t, stepCommand(1, maxSteps, reply(1)), ErrInvalid)
	b.refused(t, completion(1, string(make([]byte, MaxResponse+1))), ErrInvalid)
}
