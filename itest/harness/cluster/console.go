package cluster

import (
	"context"
	"errors"
	"os"
	"regexp"

	"pstorage/itest/harness/eventually"
)

var consoleLine = regexp.MustCompile(`(?m)^https://\S+$`)

// Console waits until the process has printed the address of its web console, which comes after
// "ready", and returns that. The log must be of this one start.
func (p *Process) Console(ctx context.Context) (url string, err error) {
	err = eventually.Poll(ctx, lookPause, func() error {
		ended := p.Ended()
		log, err := os.ReadFile(p.Log())
		if url = string(consoleLine.Find(log)); url != "" || err != nil {
			return eventually.Abort(err)
		}
		if ended {
			return eventually.Abort(errors.New(p.Name + " has ended without a console"))
		}
		return errors.New(p.Name + " has no console yet")
	})
	return url, err
}
