package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"

	"pstorage/itest/harness/cluster"
)

var secret = regexp.MustCompile(`pst_\w+`)

// Runner runs a pstorage command with some input.
type Runner func(ctx context.Context, input string, args ...string) (string, error)

// Administer creates an admin token, and returns a client for the console of each process.
func Administer(ctx context.Context, run Runner, servers ...*cluster.Process) (clients []*Client, _ error) {
	token, err := run(ctx, "", "api-token", "create", "test", "--role", "admin")
	if err != nil {
		return nil, err
	}
	authority, err := run(ctx, "", "console", "authority")
	if err != nil {
		return nil, err
	}
	for _, p := range servers {
		console, err := p.Console(ctx)
		if err != nil {
			return nil, err
		}
		c, err := Connect(ctx, console, authority, secret.FindString(token))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.Name, err)
		}
		clients = append(clients, c)
	}
	return clients, nil
}

// Decode returns the body of a response. It passes an error on, so that it can wrap Do.
func Decode[T any](r Response, err error) (value T, _ error) {
	if err != nil {
		return value, err
	}
	err = json.Unmarshal(r.Body, &value)
	return value, err
}
