package evict

import "slices"

// These types have the fields of Kubernetes objects that the evictor reads.

// unreachableTaint is set by Kubernetes on a node whose kubelet has stopped reporting.
const unreachableTaint = "node.kubernetes.io/unreachable"

type metadata struct {
	Name, Namespace, UID, ResourceVersion string
	OwnerReferences                       []owner
}

type owner struct {
	Kind       string
	Controller bool
}

type node struct {
	Metadata metadata
	Spec     struct{ Taints []taint }
	Status   struct {
		Conditions   []condition
		VolumesInUse []string
	}
}

type taint struct{ Key, Effect string }

type condition struct{ Type, Status, LastTransitionTime string }

func (n node) ready() condition {
	for _, c := range n.Status.Conditions {
		if c.Type == "Ready" {
			return c
		}
	}
	return condition{}
}

// isUnreachable excludes a node that reports a problem itself, because its kubelet can still stop
// pods. Without the taint, the scheduler could place the replacement pods on the same node.
func (n node) isUnreachable() bool {
	return n.ready().Status == "Unknown" && slices.Contains(n.Spec.Taints, taint{unreachableTaint, "NoSchedule"})
}

type pod struct {
	Metadata metadata
	Spec     struct {
		Volumes     []map[string]any
		Tolerations []struct {
			Key, Effect       string
			TolerationSeconds *int64
		}
	}
	Status struct{ Phase string }
}

type persistentVolume struct {
	Spec struct {
		AccessModes []string
		CSI         struct{ Driver string }
	}
}
