// Package evict moves pods that use pstorage volumes off unreachable Kubernetes nodes.
//
// # DESIGN
//
// Kubernetes detaches a volume promptly only if no pod on the node needs it and the node's status
// does not list it as in use. An unreachable kubelet can neither confirm the deletion of a pod nor
// update that list. The evictor does both in its place, for pstorage volumes only. Kubernetes then
// detaches the volumes, which fences the node, and attaches them for the replacement pods.
//
// Invariant: a replacement pod cannot start before the old node is fenced off its writable volumes.
// Both Kubernetes and the driver refuse a second attachment of a single-node volume until the first
// is detached. Pods with ReadWriteMany volumes or with other kinds of storage have no such
// protection, and are never deleted.
//
// The evictor does not fence by itself. If it did, and then crashed, a node that returned would
// keep a pod with a dead device. As it is, the first step has no effect until a pod is deleted, and
// a returning kubelet undoes it. Each step is conditional and can be repeated, so evictors need
// neither a leader nor stored state. They measure time only with their own monotonic clocks.
package evict

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"pstorage/internal/kubeapi"
	"pstorage/internal/retry"
)

const (
	// minInterval and intervalPerNode limit the load that listing the nodes puts on the API server.
	minInterval     = time.Second
	intervalPerNode = 20 * time.Millisecond
	// recheckInterval is the pause after a node was evacuated. A controller may bind new pods to it.
	recheckInterval = time.Minute
	// passTimeout also limits the age of the list of nodes on which a pass acts.
	passTimeout = 30 * time.Second
)

// Config describes an evictor.
type Config struct {
	API    *kubeapi.Client
	Driver string        // the name of the CSI driver
	Delay  time.Duration // how long a node must be unreachable
	Logger *slog.Logger
}

// outage identifies one period in which a node is unreachable.
type outage struct{ uid, began string }

type evictor struct {
	Config
	api       api
	due       map[outage]time.Time // when to evacuate each node
	suspended bool
}

// Run evacuates unreachable nodes until ctx ends.
func Run(ctx context.Context, config Config) {
	e := &evictor{Config: config, api: api{config.API}}
	for {
		nodes, err := e.pass(ctx)
		if err != nil && ctx.Err() == nil {
			e.Logger.Warn("cannot check or evacuate the nodes; retrying", "error", err)
		}
		if retry.Sleep(ctx, max(minInterval, time.Duration(nodes)*intervalPerNode)) != nil {
			return
		}
	}
}

// pass evacuates the nodes that are due, and returns the number of all nodes.
func (e *evictor) pass(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	// The delay starts again after a gap, because the kubelets may have had the same problem.
	before := e.due
	e.due = map[outage]time.Time{}
	nodes, err := e.api.nodes(ctx)
	if err != nil || e.suspend(nodes) {
		return len(nodes), err
	}
	for _, n := range nodes {
		if !n.isUnreachable() {
			continue
		}
		o := outage{n.Metadata.UID, n.ready().LastTransitionTime}
		due, known := before[o]
		if !known {
			due = time.Now().Add(e.Delay)
			e.Logger.Info("node is unreachable", "node", n.Metadata.Name, "delay", e.Delay)
		}
		if !time.Now().Before(due) {
			if failure := e.evacuate(ctx, n); failure != nil {
				err = errors.Join(err, fmt.Errorf("node %s: %w", n.Metadata.Name, failure))
			} else {
				due = time.Now().Add(recheckInterval)
			}
		}
		e.due[o] = due
	}
	return len(nodes), err
}

// suspend reports whether so many nodes are down that the fault is probably in the control plane.
func (e *evictor) suspend(nodes []node) bool {
	down := 0
	for _, n := range nodes {
		if n.ready().Status != "True" {
			down++
		}
	}
	was := e.suspended
	if e.suspended = 2*down > len(nodes); e.suspended && !was {
		e.Logger.Warn("eviction is suspended, because more than half of the nodes are not ready", "nodes", len(nodes), "not_ready", down)
	} else if was && !e.suspended {
		e.Logger.Info("eviction has resumed")
	}
	return e.suspended
}

// evacuate releases a node's volumes and deletes its movable pods.
func (e *evictor) evacuate(ctx context.Context, n node) error {
	pods, err := e.movablePods(ctx, n.Metadata.Name)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(n.Status.VolumesInUse), func(name string) bool {
		return strings.HasPrefix(name, "kubernetes.io/csi/"+e.Driver+"^")
	})
	if len(pods) == 0 && len(others) == len(n.Status.VolumesInUse) {
		return nil
	}
	// This fails if the node has changed, so it also confirms that the node is still unreachable.
	if err := e.api.setVolumesInUse(ctx, n, others); errors.Is(err, kubeapi.ErrConflict) {
		return errors.New("its status has changed")
	} else if err != nil {
		return err
	}
	var failures error
	for _, p := range pods {
		failures = errors.Join(failures, e.evict(ctx, p, n.Metadata.Name))
	}
	return failures
}

func (e *evictor) evict(ctx context.Context, p pod, nodeName string) error {
	if err := e.api.deletePod(ctx, p); errors.Is(err, kubeapi.ErrNotFound) || errors.Is(err, kubeapi.ErrConflict) {
		return nil // another evictor was faster
	} else if err != nil {
		return err
	}
	e.Logger.Info("deleted a pod", "node", nodeName, "namespace", p.Metadata.Namespace, "pod", p.Metadata.Name)
	message := fmt.Sprintf("Node %s is unreachable. The pod was deleted so that its pstorage volumes can move to another node.", nodeName)
	if err := e.api.warn(ctx, p, "NodeUnreachable", message); err != nil {
		e.Logger.Warn("cannot record an event", "error", err)
	}
	return nil
}
