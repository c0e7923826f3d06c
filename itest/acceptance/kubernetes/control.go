package kubernetes

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"

	"pstorage/itest/harness/cluster"
)

var controlPrograms = []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "snapshot-controller", "kubectl", "helm"}

// startControlPlane starts everything except the nodes. The pods of the chart are subject to RBAC,
// while all other clients share an administrator's token.
func (s *site) startControlPlane(ctx context.Context) error {
	if err := s.writeCredentials(); err != nil {
		return err
	}
	if err := s.startAPIServer(ctx); err != nil {
		return err
	}
	for _, args := range [][]string{{"create", "-f", s.Programs + "/crd"}, {"wait", "--for=condition=Established", "--timeout=5m", "crd", "--all"}} {
		if _, err := s.kubectl(ctx, args...); err != nil {
			return err
		}
	}
	config := "--kubeconfig=" + s.path("kubeconfig")
	return errors.Join(
		s.daemon(ctx, "kube-controller-manager", config, "--leader-elect=false", "--secure-port=0",
			"--flex-volume-plugin-dir="+s.path("flex"), "--root-ca-file="+s.path("certificates", "apiserver.crt")),
		s.daemon(ctx, "kube-scheduler", config, "--leader-elect=false", "--secure-port=0"),
		s.daemon(ctx, "snapshot-controller", config))
}

func (s *site) startAPIServer(ctx context.Context) error {
	address, key := s.control().Address(), s.path("accounts.key")
	err := errors.Join(
		s.daemon(ctx, "etcd", "--data-dir="+s.path("etcd")),
		// The first address of the service range is the API server's own, so pods need no kube-proxy.
		s.daemon(ctx, "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir="+s.path("certificates"),
			"--advertise-address="+address, "--secure-port=443", "--service-cluster-ip-range="+address+"/24",
			"--authorization-mode=RBAC", "--token-auth-file="+s.path("tokens.csv"), "--allow-privileged",
			"--service-account-issuer=https://"+address, "--service-account-key-file="+key, "--service-account-signing-key-file="+key,
			"--kubelet-preferred-address-types=InternalIP"))
	if err != nil {
		return err
	}
	return await(ctx, func() error {
		_, err := s.kubectl(ctx, "get", "--raw=/readyz")
		return err
	})
}

// daemon starts a program of the control plane, without waiting for it.
func (s *site) daemon(ctx context.Context, name string, args ...string) error {
	line := slices.Concat(s.control().Enter(), []string{"sh", "-c", `echo ready; exec "$0" "$@"`, s.program(name)}, args)
	p, err := cluster.Start(ctx, name, s.path(name+".log"), nil, line...)
	if err == nil {
		s.daemons = append(s.daemons, p)
	}
	return err
}

func (s *site) writeCredentials() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return err
	}
	token := rand.Text()
	config := fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: trial
contexts: [{name: trial, context: {cluster: trial, user: admin}}]
clusters: [{name: trial, cluster: {server: "https://%s", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: %s}}]
`, s.control().Address(), token)
	return errors.Join(
		os.WriteFile(s.path("accounts.key"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600),
		os.WriteFile(s.path("tokens.csv"), []byte(token+",admin,admin,system:masters\n"), 0o600),
		os.WriteFile(s.path("kubeconfig"), []byte(config), 0o600))
}

// client runs kubectl or helm.
func (s *site) client(ctx context.Context, name, input string, args ...string) (string, error) {
	env := []string{"KUBECONFIG=" + s.path("kubeconfig"), "HOME=" + s.path("home")}
	return output(ctx, env, input, slices.Concat(s.control().Enter(), []string{s.program(name)}, args)...)
}

func (s *site) kubectl(ctx context.Context, args ...string) (string, error) {
	return s.client(ctx, "kubectl", "", args...)
}
