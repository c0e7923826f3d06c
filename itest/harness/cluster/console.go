package cluster

import (
	"context"
	"errors"
	"os"
	"regexp"
	"time"
)

var consoleLine = regexp.MustCompile(`(?m)^https://\S+$`)

// Console waits until the process has printed the address of its web console, which comes after
// "ready", and returns that. The log must be of this one start.
func (p *Process) Console(ctx context.Context) (string, error) {
	for {
		log, err := os.ReadFile(p.Log())
		if found := consoleLine.Find(log); found != nil || err != nil {
			return string(found), err
		}
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-p.done:
			return "", errors.New(p.Name + " has ended without a console")
		case <-time.After(10 * time.Millisecond):
		}
	}
}
