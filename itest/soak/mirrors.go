package main

import (
	"context"
	"os"
	"slices"
	"strings"
)

// mirrors replicate guests to a second cluster of one host. Once created, a mirror keeps running
// through all later operations and faults.
type mirrors struct {
	site    *site
	peer    *host    // nil before the first mirror
	volumes []string // each has a mirror of its own name
}

func (m *mirrors) pair(ctx context.Context) error {
	m.peer = m.site.newHost(m.site.size, "peer", 1)
	m.peer.cluster, m.peer.hasMDS = "west", true
	if err := m.peer.install(ctx, m.peer); err != nil {
		return err
	}
	var addresses []string
	for _, h := range m.site.hosts {
		addresses = append(addresses, h.net.Address())
	}
	token, err := m.site.admin().run(ctx, "mirror", "invite", "west", "--address", strings.Join(addresses, ","))
	if err == nil {
		err = os.WriteFile(m.peer.path("token"), []byte(token), 0o600)
	}
	if err != nil {
		return err
	}
	return sequence(ctx, m.peer.command("set-attr", "/", "replicas=1"),
		m.peer.command("mirror", "join", "east", "--address", m.peer.net.Address(), "--token-file", m.peer.path("token")))
}

// ensure creates the mirror of a volume, unless it has one.
func (m *mirrors) ensure(ctx context.Context, volume string) error {
	if slices.Contains(m.volumes, volume) {
		return nil
	}
	m.volumes = append(m.volumes, volume)
	if m.peer == nil {
		if err := m.pair(ctx); err != nil {
			return err
		}
	}
	return m.site.admin().command("mirror", "create", volume, volume, "--peer", "west", "--interval", "1m")(ctx)
}

// sync returns an action that replicates a volume. An attempt can fail with the host that runs it.
func (m *mirrors) sync(volume string) action {
	return func(ctx context.Context) error {
		return await(ctx, healTimeout, func() error { return m.site.admin().command("mirror", "sync", volume)(ctx) })
	}
}

// finish checks that all mirrors still work, and removes them.
func (m *mirrors) finish(ctx context.Context) error {
	if m.peer == nil {
		return nil
	}
	var actions []action
	for _, volume := range m.volumes {
		actions = append(actions, m.sync(volume), m.site.admin().command("mirror", "remove", volume, "--yes"))
	}
	return sequence(ctx, append(actions, m.peer.checkDaemons, m.peer.shutDown)...)
}
