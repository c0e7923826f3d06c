// Package kubeapi is a minimal client of the Kubernetes API server, for commands that run in a pod.
package kubeapi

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
	"os"
	"path/filepath"
	"strings"
	"time"
)

// AccountDirectory is where Kubernetes mounts the credentials of a pod's service account.
const AccountDirectory = "/var/run/secrets/kubernetes.io/serviceaccount"

// Errors of Client.Call.
var (
	ErrNotFound = errors.New("the object does not exist")
	ErrConflict = errors.New("the object has changed")
)

// Client calls the API server with the token of a service account.
type Client struct {
	URL, TokenFile string
	HTTP           *http.Client
}

// InCluster returns a client for a pod, from its environment and its service account's directory.
func InCluster(getenv func(string) string, directory string) (*Client, error) {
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
	return &Client{URL: "https://" + net.JoinHostPort(host, port), TokenFile: filepath.Join(directory, "token"), HTTP: client}, nil
}

// Object is the JSON body of a request.
type Object = map[string]any

// Call sends a request. PATCH takes a merge patch. The request and the reply may be nil.
func (c *Client) Call(ctx context.Context, method, path string, request Object, reply any) error {
	token, err := os.ReadFile(c.TokenFile) // the kubelet replaces it regularly
	if err != nil {
		return err
	}
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := c.HTTP.Do(r)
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
		return ErrNotFound
	case response.StatusCode == http.StatusConflict:
		return ErrConflict
	case response.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		_ = json.Unmarshal(text, &status) // a proxy may answer in another format
		return errors.New(cmp.Or(status.Message, response.Status))
	case reply == nil:
		return nil
	}
	return json.Unmarshal(text, reply)
}
