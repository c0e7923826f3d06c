//go:build e2e

package e2e

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/faults"
	"pstorage/meta/discovery"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
	"pstorage/meta/trust/trusttest"
)

// joined makes a machine that has joined the cluster with some roles, and returns its credentials.
func joined(t *testing.T, ctx context.Context, c *cluster.Cluster, name, roles string) *trust.Node {
	t.Helper()
	root := t.TempDir()
	id := filepath.Join(root, "etc/pstorage/host_id")
	must(t, errors.Join(os.MkdirAll(filepath.Dir(id), 0o755), os.WriteFile(id, []byte(name+"\n"), 0o644)))
	must(t, c.Join(ctx, root, roles))
	return &trust.Node{Credentials: trust.NewFile(discovery.Paths(root, cluster.Name), slog.Default()).Credentials}
}

// anonymous is a machine that has not joined.
var anonymous = &trust.Node{Credentials: func() (*trust.Credentials, error) { return nil, trust.ErrNoCredentials }}

// session opens a session with the first chunk server, as a machine that goes by the rules.
func session(ctx context.Context, c *cluster.Cluster, as *trust.Node, rules access.Rules) (*access.Conn, error) {
	state, err := c.State(ctx)
	if err != nil {
		return nil, err
	}
	var id wire.Hello
	if _, err := hex.Decode(id.ClusterID[:], []byte(state.ClusterID)); err != nil {
		return nil, err
	}
	id.Client, id.Session = [16]byte{1}, uint64(time.Now().UnixNano())
	return access.New(as, rules, slog.New(slog.DiscardHandler)).Dial(ctx, state.CS[0].Address, id)
}

// A volume is written while the cluster is closed, its data are encrypted or not, and a machine is
// revoked. Nobody gets anything from a chunk server who has not the right to it.
func TestDataAreProtectedWhileTheyAreUsed(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	volume, err := faults.StartProbe(c.NBD("v"), 2*mib, 1*mib, 7)
	must(t, err)
	goesOn := func(since time.Time, what string) {
		t.Helper()
		if volume.Failed() {
			t.Fatalf("%s: %v", what, volume.Stop())
		}
		t.Logf("%s: the longest request took %v", what, volume.Longest(since, time.Now()).Took)
	}
	s, err := session(ctx, c, anonymous, access.Rules{}) // an open cluster serves everybody
	must(t, err)
	began := time.Now()
	if err := c.Protect(ctx); err == nil || !strings.Contains(err.Error(), "hosts that are reading or writing data would lose access: 127.0.0.1") {
		t.Errorf("the cluster is closed although a machine would be cut off: %v", err)
	}
	s.Close(nil)
	command(t, c, "require-auth", "on")
	goesOn(began, "closing the cluster")

	closed := access.Rules{Mode: transport.Closed}
	refused := func(who string, as *trust.Node, rules access.Rules, said string) {
		t.Helper()
		eventually.Succeeds(t, 10*time.Second, func() error {
			if s, err := session(ctx, c, as, rules); err == nil {
				s.Close(nil)
				t.Fatalf("%s is served", who)
			}
			log, err := os.ReadFile(c.CS[0].Log())
			if err == nil && !strings.Contains(string(log), said) { // it does not log each of many refusals
				err = fmt.Errorf("the chunk server does not log that %s was refused: %q", who, said)
			}
			return err
		})
	}
	refused("a machine that has not joined", anonymous, access.Rules{}, "the connection is unauthenticated")
	refused("another cluster's machine", trusttest.New(t, "other").Join("other", trust.Everything), closed, "bad certificate")
	refused("a machine that may only look", joined(t, ctx, c, "viewer", "viewer"), closed, "the roles viewer")

	user := joined(t, ctx, c, "lost", "client")
	plain := closed
	plain.CRC = true
	began = time.Now()
	command(t, c, "encrypt-data", "off")
	eventually.Succeeds(t, 10*time.Second, func() (err error) {
		if s, err = session(ctx, c, user, plain); err == nil && s.Protocol() != trust.DataCRC {
			s.Close(nil)
			err = fmt.Errorf("data are sent as %s", s.Protocol())
		}
		return err
	})
	ends := func(why string) {
		t.Helper()
		select {
		case <-s.Closed():
		case <-time.After(10 * time.Second):
			t.Errorf("a connection stays although %s", why)
		}
	}
	command(t, c, "encrypt-data", "on")
	ends("the cluster requires data encryption")
	goesOn(began, "no encryption, and again")
	s, err = session(ctx, c, user, closed)
	must(t, err)
	command(t, c, "revoke-node", "lost")
	ends("the machine was revoked")
	refused("a revoked machine", user, closed, "the node was revoked")
	must(t, volume.Stop())
}
