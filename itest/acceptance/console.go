package main

import (
	"context"
	"fmt"
	"os"

	"pstorage/itest/acceptance/console"
)

func (j *runner) console() (console.Trial, error) {
	t := console.Trial{Binary: j.binary, Dir: j.dir, Pictures: j.pictures}
	if j.pictures == "" {
		return t, nil
	}
	return t, os.MkdirAll(j.pictures, 0o755)
}

func (j *runner) consoleNewcomer(ctx context.Context) (string, error) {
	t, err := j.console()
	if err != nil {
		return "", err
	}
	return t.Newcomer(ctx)
}

func (j *runner) consoleStates(ctx context.Context) (string, error) {
	t, err := j.console()
	if err != nil {
		return "", err
	}
	return t.States(ctx)
}

func (j *runner) consoleScale(ctx context.Context) (string, error) {
	said, slowest, err := console.Trial{Binary: j.binary, Dir: j.dir}.Scale(ctx)
	if err == nil && slowest > console.PageTime {
		err = tooSlow{fmt.Errorf("%s: more than %v", said, console.PageTime)}
	}
	return said, err
}
