package csi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"pstorage/internal/kubeapi"
)

// Helm 4 waits until all pods of a DaemonSet are up to date, even if its strategy is OnDelete.
// Kubernetes counts a pod as up to date if it has either the hash or the generation of the pod
// template. The chart's hooks therefore give the data path pods the coming generation before an
// upgrade, and remove it afterward. The hash always shows the true revision. No pod restarts, so
// the worst result of a missing label is that Helm times out.
const (
	generationLabel      = "pod-template-generation"
	generationAnnotation = "deprecated.daemonset.template.generation"

	// These must match the chart.
	checksumAnnotation = DriverName + "/checksum"
	dataPathName       = "pstorage-datapath"
	dataPathSelector   = "app.kubernetes.io/name=pstorage-csi,app.kubernetes.io/component=datapath"
)

// UpgradeHook keeps Helm from waiting for the replacement of the data path pods in a namespace.
type UpgradeHook struct {
	API       *kubeapi.Client
	Namespace string
}

// Begin makes the pods count as up to date once the pod template has the given checksum.
func (h UpgradeHook) Begin(ctx context.Context, checksum string) error {
	type metadata struct{ Annotations map[string]string }
	var set struct {
		Metadata metadata
		Spec     struct{ Template struct{ Metadata metadata } }
	}
	err := h.API.Call(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+h.Namespace+"/daemonsets/"+dataPathName, nil, &set)
	if errors.Is(err, kubeapi.ErrNotFound) { // the upgrade creates it
		return nil
	} else if err != nil {
		return err
	}
	generation, err := strconv.Atoi(set.Metadata.Annotations[generationAnnotation])
	if err != nil {
		return fmt.Errorf("DaemonSet %s has no template generation; run Helm with --no-hooks --wait=legacy", dataPathName)
	}
	if set.Spec.Template.Metadata.Annotations[checksumAnnotation] != checksum {
		generation++
	}
	return h.labelPods(ctx, new(strconv.Itoa(generation)))
}

// End makes the DaemonSet report its outdated pods again.
func (h UpgradeHook) End(ctx context.Context) error { return h.labelPods(ctx, nil) }

// labelPods sets the generation of all data path pods. nil removes it.
func (h UpgradeHook) labelPods(ctx context.Context, generation *string) error {
	path := "/api/v1/namespaces/" + h.Namespace + "/pods"
	var pods struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	if err := h.API.Call(ctx, http.MethodGet, path+"?labelSelector="+url.QueryEscape(dataPathSelector), nil, &pods); err != nil {
		return err
	}
	patch := kubeapi.Object{"metadata": kubeapi.Object{"labels": kubeapi.Object{generationLabel: generation}}}
	for _, pod := range pods.Items {
		if err := h.API.Call(ctx, http.MethodPatch, path+"/"+pod.Metadata.Name, patch, nil); err != nil && !errors.Is(err, kubeapi.ErrNotFound) {
			return err
		}
	}
	return nil
}
