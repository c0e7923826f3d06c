package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// awaitConditions waits until the status names every dead server, and has no condition that the
// remaining faults do not explain.
func (l *liveness) awaitConditions(c *casualties) error {
	return l.s.await(clearDelay, "the status names what is broken and nothing else", func() string {
		ctx, cancel := context.WithTimeout(context.Background(), pauseLimit)
		defer cancel()
		status, err := l.admin.Status(ctx, &metapb.StatusRequest{})
		if err != nil {
			return err.Error()
		}
		wrong := c.unreported(status)
		for _, condition := range status.Conditions {
			if !c.explains(condition, status) {
				wrong = append(wrong, fmt.Sprintf("%s: %s", condition.Code, condition.Summary))
			}
		}
		return strings.Join(wrong, "; ")
	})
}

// unreported returns the dead servers that no condition names.
func (c *casualties) unreported(status *metapb.StatusReply) (missing []string) {
	named := map[string]bool{}
	for _, condition := range status.Conditions {
		for _, name := range c.machines(condition, status) {
			named[name] = true
		}
	}
	for name, fault := range c.faults {
		if (fault == faultDead || fault == faultDeadDisk) && !isClient(name) && !named[name] {
			missing = append(missing, fmt.Sprintf("no condition says that %s %s", name, fault))
		}
	}
	return missing
}

// machines returns the machines of the servers that a condition is about.
func (c *casualties) machines(condition *metapb.Condition, status *metapb.StatusReply) (names []string) {
	for _, cs := range c.s.servers {
		if condition.Kind == health.ChunkServer && slices.Contains(condition.Objects, fmt.Sprint(cs.id)) {
			names = append(names, cs.name)
		}
	}
	for _, m := range status.Mds {
		if condition.Kind == health.MetadataServer && slices.Contains(condition.Objects, fmt.Sprint(m.Id)) {
			names = append(names, strings.TrimSuffix(m.Address, raftPort))
		}
	}
	return names
}

// explains reports whether the faults justify a condition.
func (c *casualties) explains(condition *metapb.Condition, status *metapb.StatusReply) bool {
	core := len(c.s.servers) - len(c.servers)
	switch condition.Code {
	case "writes-lost", "torn-blocks-kept": // these stay until they are acknowledged
		return c.s.history.hasLosses()
	case "chunks-degraded", "placement", "recovery-stopped":
		return core < 3
	case "shards-missing", "encoding-weaker", "packing-stalled":
		return len(c.servers) > 0
	case "client-unreachable":
		return len(c.servers) > 0
	case "room-scarce":
		return condition.Severity < health.Blocked && c.has(faultFullDisk)
	}
	machines := c.machines(condition, status)
	return len(machines) > 0 && !slices.ContainsFunc(machines, func(name string) bool { return c.faults[name] == "" })
}
