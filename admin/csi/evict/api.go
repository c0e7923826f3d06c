package evict

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"pstorage/internal/kubeapi"
)

// api has the evictor's requests to the API server.
type api struct{ client *kubeapi.Client }

type object = kubeapi.Object

// call sends a request for a path of the core API.
func (a api) call(ctx context.Context, method, path string, request object, reply any) error {
	return a.client.Call(ctx, method, "/api/v1/"+path, request, reply)
}

// nodes reads the server's cache. That is safe, because changes depend on the version of a node.
func (a api) nodes(ctx context.Context) ([]node, error) {
	var list struct{ Items []node }
	err := a.call(ctx, http.MethodGet, "nodes?resourceVersion=0", nil, &list)
	return list.Items, err
}

func (a api) pods(ctx context.Context, nodeName string) ([]pod, error) {
	var list struct{ Items []pod }
	err := a.call(ctx, http.MethodGet, "pods?fieldSelector="+url.QueryEscape("spec.nodeName="+nodeName), nil, &list)
	return list.Items, err
}

// volumeOf returns kubeapi.ErrNotFound unless the claim exists and is bound.
func (a api) volumeOf(ctx context.Context, namespace, claimName string) (v persistentVolume, _ error) {
	var claim struct{ Spec struct{ VolumeName string } }
	if err := a.call(ctx, http.MethodGet, "namespaces/"+namespace+"/persistentvolumeclaims/"+url.PathEscape(claimName), nil, &claim); err != nil {
		return v, err
	}
	if claim.Spec.VolumeName == "" {
		return v, kubeapi.ErrNotFound
	}
	err := a.call(ctx, http.MethodGet, "persistentvolumes/"+url.PathEscape(claim.Spec.VolumeName), nil, &v)
	return v, err
}

// setVolumesInUse returns kubeapi.ErrConflict if the node has changed since it was read.
func (a api) setVolumesInUse(ctx context.Context, n node, names []string) error {
	patch := object{"metadata": object{"resourceVersion": n.Metadata.ResourceVersion}, "status": object{"volumesInUse": names}}
	return a.call(ctx, http.MethodPatch, "nodes/"+n.Metadata.Name+"/status", patch, nil)
}

// deletePod does not wait for the kubelet. It returns kubeapi.ErrConflict if another pod has
// the name now.
func (a api) deletePod(ctx context.Context, p pod) error {
	options := object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}
	return a.call(ctx, http.MethodDelete, "namespaces/"+p.Metadata.Namespace+"/pods/"+p.Metadata.Name, options, nil)
}

// warn records an event for a pod.
func (a api) warn(ctx context.Context, p pod, reason, message string) error {
	m, now := p.Metadata, time.Now().UTC().Format(time.RFC3339)
	event := object{"metadata": object{"generateName": "pstorage-evictor-"}, "source": object{"component": "pstorage-evictor"},
		"involvedObject": object{"apiVersion": "v1", "kind": "Pod", "namespace": m.Namespace, "name": m.Name, "uid": m.UID},
		"type":           "Warning", "reason": reason, "message": message, "count": 1, "firstTimestamp": now, "lastTimestamp": now}
	return a.call(ctx, http.MethodPost, "namespaces/"+m.Namespace+"/events", event, nil)
}
