package ha

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
)

const spanningResource = fsm.TargetResource + fsm.TargetPrefix + "t"

// missingPaths are the initiators that lack a session, by host.
type missingPaths map[string][]string

func (missingPaths) BetterOwners([]*fsmpb.Target) map[string][]string { return nil }

func (m missingPaths) MissingPaths([]*fsmpb.Target) map[string]map[string][]string {
	return map[string]map[string][]string{spanningResource: m}
}

// span starts a target on node a that has a portal on each node.
func (l *lab) span(missing missingPaths) {
	t := &fsmpb.Target{Name: "t", Host: "a"}
	for i, host := range []string{"a", "b", "c"} {
		t.Portals = append(t.Portals, &fsmpb.Portal{Address: fmt.Sprint("10.0.0.", 200+i), Host: host, Group: uint32(i + 1)})
	}
	t = l.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{Target: t}}}).(*fsmpb.Target)
	t.Enabled = true
	l.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_SetTarget{SetTarget: &fsmpb.SetTarget{Revision: t.Revision, Target: t}}})
	l.now().FollowInitiators(missing)
	l.served(spanningResource, time.Second)
}

func TestAMoveChoosesTheHostThatInitiatorsReach(t *testing.T) {
	for name, c := range map[string]struct {
		missing    missingPaths
		to, warned string
	}{
		"all reach b":             {missingPaths{"a": nil, "b": nil, "c": {"x"}}, "b", ""},
		"all reach c":             {missingPaths{"a": nil, "b": {"x"}, "c": nil}, "c", ""},
		"x is stranded already":   {missingPaths{"a": {"x"}, "b": {"y"}, "c": {"x"}}, "c", ""},
		"no host has all of them": {missingPaths{"a": nil, "b": {"x", "y"}, "c": {"z"}}, "c", "host node-c leaves initiator z without"},
	} {
		for way, move := range map[string]func(*lab) []string{
			"drain": func(l *lab) []string {
				n, _ := l.now().Drain(l.t.Context(), &hapb.DrainRequest{Node: "a"})
				return n.GetWarnings()
			},
			"move": func(l *lab) []string {
				r, _ := l.now().Move(l.t.Context(), &hapb.MoveRequest{Name: spanningResource})
				return r.GetWarnings()
			},
			"failover": func(l *lab) []string {
				obstacles, _ := l.now().Obstacles("a")
				l.boxes["a"].end()
				return obstacles
			},
		} {
			inLab(t, func(l *lab) {
				l.span(c.missing)
				warned := strings.Join(move(l), "\n")
				time.Sleep(leader.NodeLease + time.Second)
				if at, _ := l.served(spanningResource, 0); at != c.to || !strings.Contains(warned, c.warned) || c.warned == "" && warned != "" {
					l.t.Errorf("%s, %s: on %s, with the warning %q", name, way, at, warned)
				}
			})
		}
	}
}

func TestADrainWaitsUntilSessionsAreKnown(t *testing.T) {
	inLab(t, func(l *lab) {
		l.span(missingPaths{"b": nil, "c": nil})
		if _, err := l.now().Obstacles("a"); !errors.Is(err, leader.ErrNotYet) {
			t.Errorf("obstacles: %v", err)
		}
		if _, err := l.now().Drain(t.Context(), &hapb.DrainRequest{Node: "a"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if at, _ := l.served(spanningResource, 0); at != "a" {
			t.Errorf("it has moved to %s", at)
		}
		l.now().FollowInitiators(missingPaths{"a": nil, "b": {"x"}, "c": nil})
		time.Sleep(time.Second)
		if at, _ := l.served(spanningResource, 0); at != "c" {
			t.Errorf("it is on %s", at)
		}
	})
}
