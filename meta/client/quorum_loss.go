package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
)

const (
	// silenceAfter is how long a call waits until the client looks for the reason; silenceInterval,
	// the pause before it looks again.
	silenceAfter    = 700 * time.Millisecond
	silenceInterval = time.Second
)

// Silence describes why no server answers calls: at least half of the metadata servers are silent,
// so the others cannot elect a leader.
type Silence struct {
	Known  int      // how many metadata servers vote, as far as the client knows
	Silent []string // the client addresses of those that do not answer
}

// WithSilence makes the client call f when a call waits because too few metadata servers answer. It
// does so once, since the reason is the same for all calls. f must not call the client.
func WithSilence(f func(Silence)) Option {
	return func(c *Client) { c.silence = f }
}

// watchSilence looks for the reason as long as a call waits. The caller ends it.
func (c *Client) watchSilence(ctx context.Context) (end func()) {
	if c.silence == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	looking := time.AfterFunc(silenceAfter, func() {
		for {
			s := c.survey(ctx)
			if ctx.Err() != nil {
				return
			}
			if 2*len(s.Silent) >= s.Known {
				c.toldSilence.Do(func() { c.silence(s) })
				return
			}
			if retry.Sleep(ctx, silenceInterval) != nil {
				return
			}
		}
	})
	return func() { looking.Stop(); cancel() }
}

// survey asks all metadata servers whether they are up. It takes the list of servers from their
// answers, since the addresses that the client was given may be old, or name one server twice.
func (c *Client) survey(ctx context.Context) (s Silence) {
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	answers, members, nonvoters := map[string]bool{}, []string{}, []string{}
	var ask func(addresses []string)
	ask = func(addresses []string) { // mu is held
		for _, address := range addresses {
			if _, asked := answers[address]; asked || len(answers) >= maxLearned {
				continue
			}
			answers[address] = false
			all.Go(func() {
				r, err := c.membersAt(ctx, address)
				mu.Lock()
				defer mu.Unlock()
				if answers[address] = err == nil; err == nil {
					members, nonvoters = append(members, r.ClientAddresses...), append(nonvoters, r.NonvoterAddresses...)
					ask(r.ClientAddresses)
				}
			})
		}
	}
	given := c.others("")
	mu.Lock()
	ask(given)
	mu.Unlock()
	all.Wait()
	members = slices.DeleteFunc(members, func(a string) bool { return slices.Contains(nonvoters, a) })
	if len(members) == 0 {
		members = given
	}
	slices.Sort(members)
	members = slices.Compact(members)
	return Silence{Known: len(members), Silent: slices.DeleteFunc(members, func(a string) bool { return answers[a] })}
}
