package parts

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pstorage/ha/agent"
)

// commandTimeout limits a command that has to end by force, as a unit or program may hang.
const commandTimeout = 90 * time.Second

// script is a program of the administrator's.
type script struct {
	host *Host
	of   agent.Context
	path string
}

func (s *script) call(ctx context.Context, event string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	env := []string{"EVENT=" + event, "RESOURCE=" + s.of.Resource, "IP_ADDRESS=" + strings.Join(s.of.Addresses, " "), "SRC_NODE_ID=" + s.of.From}
	_, err := s.host.command(ctx, env, s.path, event)
	return err
}

// Start implements agent.Part.
func (s *script) Start(ctx context.Context) error { return s.call(ctx, "start") }

// Stop implements agent.Part.
func (s *script) Stop(ctx context.Context, _ bool) error { return s.call(ctx, "stop") }

// Check implements agent.Checker.
func (s *script) Check(ctx context.Context) error { return s.call(ctx, "check") }

// Suspend implements agent.Part. What the program has started cannot reach its clients, as the
// addresses are gone, nor change its volumes.
func (s *script) Suspend() {}

// unit is a systemd unit.
type unit struct {
	host *Host
	name string
}

func (u *unit) call(ctx context.Context, verb ...string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	_, err := u.host.command(ctx, nil, append(append([]string{"systemctl"}, verb...), u.name)...)
	return err
}

// Start implements agent.Part.
func (u *unit) Start(ctx context.Context) error { return u.call(ctx, "start") }

// Stop implements agent.Part.
func (u *unit) Stop(ctx context.Context, force bool) error {
	err := u.call(ctx, "stop")
	if err != nil && force && ctx.Err() == nil {
		err = errors.Join(u.call(ctx, "kill", "--signal=KILL"), u.call(ctx, "stop"))
	}
	return err
}

// Check implements agent.Checker.
func (u *unit) Check(ctx context.Context) error {
	if err := u.call(ctx, "is-active", "--quiet"); err != nil {
		return fmt.Errorf("the unit is not active: %w", err)
	}
	return nil
}

// Suspend implements agent.Part: see script.Suspend.
func (u *unit) Suspend() {}
