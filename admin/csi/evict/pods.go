package evict

import (
	"context"
	"errors"
	"slices"

	"pstorage/internal/kubeapi"
)

// localVolumes are the kinds of volumes that a pod on another node does not share.
var localVolumes = []string{"configMap", "downwardAPI", "emptyDir", "hostPath", "image", "projected", "secret"}

// movablePods returns the pods of a node that can safely be deleted without the kubelet.
func (e *evictor) movablePods(ctx context.Context, nodeName string) (movable []pod, _ error) {
	pods, err := e.api.pods(ctx, nodeName)
	if err != nil {
		return nil, err
	}
	for _, p := range pods {
		claims, known := p.claims()
		if !known || len(claims) == 0 || !p.isReplaceable() {
			continue
		}
		if fenced, err := e.areFenced(ctx, p.Metadata.Namespace, claims); err != nil {
			return nil, err
		} else if fenced {
			movable = append(movable, p)
		}
	}
	return movable, nil
}

// areFenced reports whether each claim has a pstorage volume that only one node can write.
func (e *evictor) areFenced(ctx context.Context, namespace string, claims []string) (bool, error) {
	for _, claim := range claims {
		v, err := e.api.volumeOf(ctx, namespace, claim)
		if errors.Is(err, kubeapi.ErrNotFound) {
			return false, nil
		}
		if err != nil || v.Spec.CSI.Driver != e.Driver || slices.Contains(v.Spec.AccessModes, "ReadWriteMany") {
			return false, err
		}
	}
	return true, nil
}

// claims returns the names of a pod's claims. known is false if it has other shared storage.
func (p pod) claims() (names []string, known bool) {
	for _, v := range p.Spec.Volumes {
		if source, ok := v["persistentVolumeClaim"].(map[string]any); ok {
			name, _ := source["claimName"].(string)
			names = append(names, name)
		} else if name, _ := v["name"].(string); v["ephemeral"] != nil {
			names = append(names, p.Metadata.Name+"-"+name)
		} else if !slices.ContainsFunc(localVolumes, func(kind string) bool { return v[kind] != nil }) {
			return nil, false
		}
	}
	return names, true
}

// isReplaceable reports whether a controller would create the pod again on another node, and the
// pod has not asked to stay on an unreachable node.
func (p pod) isReplaceable() bool {
	if phase := p.Status.Phase; phase == "Succeeded" || phase == "Failed" {
		return false // it holds no volumes
	}
	for _, t := range p.Spec.Tolerations {
		if (t.Key == "" || t.Key == unreachableTaint) && (t.Effect == "" || t.Effect == "NoExecute") && t.TolerationSeconds == nil {
			return false
		}
	}
	return slices.ContainsFunc(p.Metadata.OwnerReferences, func(o owner) bool { return o.Controller && o.Kind != "DaemonSet" && o.Kind != "Node" })
}
