package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
	"pstorage/meta/trust"
)

const (
	// registryTimeout limits each request about the cluster's generations. It outlasts an election.
	registryTimeout = 10 * time.Second

	forceUsage = "create the generation although the cluster is unreachable, or has one whose key is lost"
)

// registry is the cluster's list of which key each generation is. The first key to be recorded
// wins, so two hosts cannot both create a generation.
type registry struct {
	env   *cmdutil.Env
	known []admin.DiskKey // the newest first
	err   error           // why the list is unknown
	// member is false for a host that has never been in a cluster, which may not exist yet.
	member bool
}

// openRegistry reads the list. The caller closes env.
func openRegistry(ctx context.Context, outer *cmdutil.Env) *registry {
	r := &registry{env: provision.Detached(outer, io.Discard)}
	_, notLearned := os.Stat(outer.Layout().LearnedList())
	services, errServices := host.ReadServices(outer.Layout())
	r.member = notLearned == nil || len(services) > 0 || errServices != nil || len(outer.Servers) > 0 || hasCertificate(outer)
	r.env.Cluster, r.env.Servers, r.env.Timeout = outer.Cluster, outer.Servers, registryTimeout
	if !r.member {
		r.env.Timeout = host.StateTimeout
	}
	r.known, r.err = r.env.Admin().DiskKeys(ctx)
	return r
}

func hasCertificate(env *cmdutil.Env) bool {
	_, err := trust.NewFile(env.Layout(), slog.New(slog.DiscardHandler)).Credentials()
	return !errors.Is(err, trust.ErrNoCredentials)
}

// has reports whether a key is, or may become, the cluster's for its generation.
func (r *registry) has(key luks.Key) bool {
	return slices.ContainsFunc(r.known, func(k admin.DiskKey) bool { return k.Generation == key.Generation && k.ID == key.ID() })
}

// errTaken means that the cluster has another key for a generation.
var errTaken = errors.New("already exists")

func taken(generation uint32, host string) error {
	return provision.Refusef(`generation %d of the disk key %w, and comes from %s; use the file that was exported there, with `+
		`"pstorage disk-key rotate FILE", or with "disk-key import FILE" on a host without a key`, generation, errTaken, host)
}

// claim returns the check that records a key as the cluster's. If optional is set, only a known
// conflict objects.
func (r *registry) claim(outer *cmdutil.Env, key luks.Key, optional bool) gate.Check {
	question := fmt.Sprintf("another host has created generation %d", key.Generation)
	return gate.Check{Question: question, Run: func(ctx context.Context) gate.Verdict {
		if i := slices.IndexFunc(r.known, func(k admin.DiskKey) bool { return k.Generation == key.Generation }); i >= 0 && !r.has(key) {
			return gate.Needed(taken(key.Generation, "host "+r.known[i].Host))
		}
		err := r.err
		if err == nil {
			name, _ := os.Hostname() // it is only for people
			err = r.env.Admin().RecordDiskKey(ctx, admin.DiskKey{Generation: key.Generation, ID: key.ID(), Host: name})
		}
		switch {
		case admin.CodeOf(err) == admin.Exists:
			return gate.Needed(taken(key.Generation, "another host"))
		case err == nil, r.err != nil && !r.member:
		case optional:
			outer.Warn([]string{fmt.Sprintf("%v was not recorded in the cluster: %v", key, err)})
		default:
			return gate.Unknown(unrecorded(err))
		}
		return gate.Clear()
	}}
}

func unrecorded(err error) error {
	return fmt.Errorf("%w; repeat the command when that is fixed, or use --force on one host only", err)
}

// newGeneration adds a generation to the host's keys, exports them, and records it in the cluster.
// The export comes first, so that no crash leaves a recorded generation without its key.
func (o *keyOptions) newGeneration(ctx context.Context, env *cmdutil.Env, present luks.Ring) (luks.Ring, error) {
	r := openRegistry(ctx, env)
	defer r.env.Close()
	keys := present.Next(env.Cluster)
	switch {
	case r.err != nil && r.member && !o.force:
		return nil, fmt.Errorf("cannot tell whether another host has created generation %d: %w", keys[0].Generation, unrecorded(r.err))
	case len(r.known) == 0 || r.known[0].Generation < keys[0].Generation:
	case o.force:
		keys[0].Generation = r.known[0].Generation + 1
	default:
		return nil, taken(r.known[0].Generation, "host "+r.known[0].Host)
	}
	if err := exportTo(env, o.export, keys); err != nil {
		return nil, err
	}
	_, err := gate.Open(ctx, keys[0].ID(), r.claim(env, keys[0], o.force))
	if errors.Is(err, errTaken) { // no disk will ever use this key, and the file must not pass for the cluster's
		return nil, errors.Join(err, os.Remove(o.export))
	}
	if err != nil && present == nil {
		return nil, fmt.Errorf("%w; the key was exported, so continue with \"pstorage disk-key import %s\" and \"disk-key rotate\"", err, o.export)
	}
	return keys, err
}
