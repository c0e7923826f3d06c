package evict

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// AccountDirectory is where Kubernetes mounts the credentials of a pod's service account.
const AccountDirectory = "/var/run/secrets/kubernetes.io/serviceaccount"

var (
	errNotFound = errors.New("the object does not exist")
	errConflict = errors.New("the object has changed")
)

// API is a client of the Kubernetes API server.
type API struct {
	url, tokenFile string
	client         *http.Client
}

// InCluster returns a client for a pod, from its environment and its service account's directory.
func InCluster(getenv func(string) string, directory string) (*API, error) {
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("cannot find the Kubernetes API server; run this command in a pod")
	}
	authority, err := os.ReadFile(filepath.Join(directory, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the pod's service account: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authority) {
		return nil, fmt.Errorf("%s/ca.crt contains no certificate", directory)
	}
	// With HTTP/1.1, a timeout closes the connection, so the next call can reach another server.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: 15 * time.Second}
	return &API{url: "https://" + net.JoinHostPort(host, port), tokenFile: filepath.Join(directory, "token"), client: client}, nil
}

type object = map[string]any

// call sends a request for a path of the core API. The request and the reply may be nil.
func (a *API) call(ctx context.Context, method, path string, request object, reply any) error {
	token, err := os.ReadFile(a.tokenFile) // the kubelet replaces it regularly
	if err != nil {
		return err
	}
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, a.url+"/api/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := a.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if err := decode(response, reply); err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	return nil
}

func decode(response *http.Response, reply any) error {
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return errNotFound
	case response.StatusCode == http.StatusConflict:
		return errConflict
	case response.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		_ = json.Unmarshal(text, &status) // a proxy may answer in another format
		return errors.New(cmp.Or(status.Message, response.Status))
	case reply == nil:
		return nil
	}
	return json.Unmarshal(text, reply)
}

// nodes reads the server's cache. That is safe, because changes depend on the version of a node.
func (a *API) nodes(ctx context.Context) ([]node, error) {
	var list struct{ Items []node }
	err := a.call(ctx, http.MethodGet, "nodes?resourceVersion=0", nil, &list)
	return list.Items, err
}

func (a *API) pods(ctx context.Context, nodeName string) ([]pod, error) {
	var list struct{ Items []pod }
	err := a.call(ctx, http.MethodGet, "pods?fieldSelector="+url.QueryEscape("spec.nodeName="+nodeName), nil, &list)
	return list.Items, err
}

// volumeOf returns errNotFound unless the claim exists and is bound.
func (a *API) volumeOf(ctx context.Context, namespace, claimName string) (v persistentVolume, _ error) {
	var claim struct{ Spec struct{ VolumeName string } }
	if err := a.call(ctx, http.MethodGet, "namespaces/"+namespace+"/persistentvolumeclaims/"+url.PathEscape(claimName), nil, &claim); err != nil {
		return v, err
	}
	if claim.Spec.VolumeName == "" {
		return v, errNotFound
	}
	err := a.call(ctx, http.MethodGet, "persistentvolumes/"+url.PathEscape(claim.Spec.VolumeName), nil, &v)
	return v, err
}

// setVolumesInUse returns errConflict if the node has changed since it was read.
func (a *API) setVolumesInUse(ctx context.Context, n node, names []string) error {
	patch := object{"metadata": object{"resourceVersion": n.Metadata.ResourceVersion}, "status": object{"volumesInUse": names}}
	return a.call(ctx, http.MethodPatch, "nodes/"+n.Metadata.Name+"/status", patch, nil)
}

// deletePod does not wait for the kubelet. It returns errConflict if another pod has the name now.
func (a *API) deletePod(ctx context.Context, p pod) error {
	options := object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}
	return a.call(ctx, http.MethodDelete, "namespaces/"+p.Metadata.Namespace+"/pods/"+p.Metadata.Name, options, nil)
}

// warn records an event for a pod.
func (a *API) warn(ctx context.Context, p pod, reason, message string) error {
	m, now := p.Metadata, time.Now().UTC().Format(time.RFC3339)
	event := object{"metadata": object{"generateName": "pstorage-evictor-"}, "source": object{"component": "pstorage-evictor"},
		"involvedObject": object{"apiVersion": "v1", "kind": "Pod", "namespace": m.Namespace, "name": m.Name, "uid": m.UID},
		"type":           "Warning", "reason": reason, "message": message, "count": 1, "firstTimestamp": now, "lastTimestamp": now}
	return a.call(ctx, http.MethodPost, "namespaces/"+m.Namespace+"/events", event, nil)
}
