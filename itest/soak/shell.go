package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"pstorage/itest/harness/eventually"
)

// output runs a command and returns its standard output. An error includes all that it printed.
func output(command *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	command.Stderr, command.WaitDelay = &stderr, 5*time.Second
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s%s", err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// shell runs a script with arguments.
func shell(ctx context.Context, script string, args ...string) error {
	if _, err := output(exec.CommandContext(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...)); err != nil {
		return fmt.Errorf("%s %q: %w", script, args, err)
	}
	return nil
}

// action is a part of a step.
type action = func(context.Context) error

// sequence runs actions until one fails.
func sequence(ctx context.Context, actions ...action) error {
	for _, do := range actions {
		if err := do(ctx); err != nil {
			return err
		}
	}
	return nil
}

func await(ctx context.Context, limit time.Duration, check func() error) error {
	return eventually.Within(ctx, limit, 300*time.Millisecond, func(context.Context) error { return check() })
}
