//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
	"pstorage/meta/trust"
	"pstorage/meta/trust/sealed"
	"pstorage/meta/trust/transport"
)

// open are the ports of the test's servers, each with the protocol that it speaks.
var open = []struct{ address, protocol string }{
	{"10.30.100.101:2510", trust.Raft}, {"10.30.100.101:2511", trust.Control}, {"10.30.100.102:2600", trust.Data},
}

// closedCluster makes a cluster with a metadata server on the first host and a chunk server on the
// second. Their logs are /run/mdsd.log and /run/csd.log.
func closedCluster(t *testing.T, ctx context.Context, all []*recipeHost) {
	t.Helper()
	run := func(h *recipeHost, daemon string) {
		t.Helper()
		h.paste(t, ctx, "log=/run/"+daemon+".log; pstorage -c pcs1 "+daemon+` </dev/null >$log 2>&1 & echo $! >>/run/started
for try in $(seq 300); do grep -q ^ready /run/`+daemon+`.log && exit 0; sleep 0.1; done; cat /run/`+daemon+`.log; exit 1`)
	}
	for _, h := range all {
		h.paste(t, ctx, "printf '"+password+"' >/run/password")
	}
	all[0].paste(t, ctx, "pstorage -c pcs1 make-mds -I -a 10.30.100.101 -r /pstorage/mds --password-file /run/password")
	run(all[0], "mdsd")
	for _, h := range all[:2] {
		h.paste(t, ctx, "pstorage -c pcs1 -b 10.30.100.101 auth-node --password-file /run/password")
	}
	all[1].paste(t, ctx, "pstorage -c pcs1 make-cs -r /pstorage/cs -a 10.30.100.102:2600")
	run(all[1], "csd")
	all[1].paste(t, ctx, untilServed)
}

const password = "correct horse battery"

// authorityOf opens the cluster's certificate authority, as who has a metadata server's disk can.
func authorityOf(t *testing.T, ctx context.Context, h *recipeHost) *trust.Authority {
	t.Helper()
	var kept struct{ Certificate, Sealed []byte }
	if err := json.Unmarshal([]byte(h.paste(t, ctx, "cat /pstorage/mds/protection.json")), &kept); err != nil {
		t.Fatal(err)
	}
	key, err := hex.DecodeString(strings.TrimSpace(h.paste(t, ctx, "cat /pstorage/mds/secret.key")))
	if err != nil {
		t.Fatal(err)
	}
	private, err := sealed.Open(key, "\x00authority", kept.Sealed)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := trust.ParseAuthority(kept.Certificate, private)
	if err != nil {
		t.Fatal(err)
	}
	return authority
}

// certified returns the credentials of a machine by an authority. edit may change the certificate.
func certified(t *testing.T, by *trust.Authority, id trust.Identity, edit func(*x509.Certificate)) *trust.Credentials {
	t.Helper()
	request, err := trust.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	der, err := by.Sign(request.Bytes(), id, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if edit != nil {
		der = resigned(t, by, der, edit)
	}
	c, err := request.Fulfill(der, [][]byte{by.Certificate()})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// resigned returns an edited certificate, signed again.
func resigned(t *testing.T, by *trust.Authority, der []byte, edit func(*x509.Certificate)) []byte {
	t.Helper()
	private, err := by.Key()
	if err != nil {
		t.Fatal(err)
	}
	key, keyErr := x509.ParsePKCS8PrivateKey(private)
	parent, parentErr := x509.ParseCertificate(by.Certificate())
	c, err := x509.ParseCertificate(der)
	if err := errors.Join(keyErr, parentErr, err); err != nil {
		t.Fatal(err)
	}
	edit(c)
	der, err = x509.CreateCertificate(rand.Reader, c, parent, c.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// visit connects to a port as a machine with the credentials, or with none, and returns the reason
// why that is refused.
func visit(ctx context.Context, address, protocol string, as *trust.Credentials) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if as != nil {
		e := &transport.Endpoint{Node: &trust.Node{Credentials: func() (*trust.Credentials, error) { return as, nil }}, Log: slog.New(slog.DiscardHandler)}
		c, err := e.Dial(ctx, "tcp", address, protocol, trust.Everything)
		if err == nil {
			c.Close()
		}
		return err
	}
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}}}
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	answer, err := io.ReadAll(c)
	if len(answer) == 1 && answer[0] == 1 {
		return trust.ErrAnonymous
	}
	return errors.Join(err, errors.New("it was answered "+hex.EncodeToString(answer)))
}

// Whoever has no right to an answer gets the refusal, and nothing else. The log says who it was.
func TestOthersGetNothingButARefusal(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	network, all := newNamedHosts(t, ctx, 3)
	closedCluster(t, ctx, all)
	authority := authorityOf(t, ctx, all[0])
	otherCA, err := trust.NewAuthority(uuid.New(), "pcs1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	file := all[1].paste(t, ctx, "cat /etc/pstorage/clusters/pcs1/auth_digest.key")
	node, err := trust.ParseCredentials([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	foreign := node.Identity
	foreign.Cluster = uuid.MustParse(mustParse(t, otherCA).URIs[0].Host)
	all[2].paste(t, ctx, "pstorage -c pcs1 -b 10.30.100.101 auth-node --password-file /run/password")
	lost, err := trust.ParseCredentials([]byte(all[2].paste(t, ctx, "cat /etc/pstorage/clusters/pcs1/auth_digest.key")))
	if err != nil {
		t.Fatal(err)
	}
	all[0].paste(t, ctx, "pstorage -c pcs1 revoke-node "+lost.Identity.Node.String())
	viewer := node.Identity
	viewer.Roles = trust.Viewer
	for _, visitor := range []struct {
		name   string
		as     *trust.Credentials
		reason error
		logged string // if the visitor does not believe the server either, that is all that the server hears
	}{
		{"no credentials", nil, trust.ErrAnonymous, trust.ErrAnonymous.Error()},
		{"another cluster's", certified(t, otherCA, foreign, nil), trust.ErrForeign, "bad certificate"},
		{"an expired certificate", certified(t, authority, node.Identity, expired), trust.ErrExpired, trust.ErrExpired.Error()},
		{"a revoked node", lost, trust.ErrRevoked, trust.ErrRevoked.Error()},
	} {
		eventually.Succeeds(t, time.Minute, func() error { // a daemon logs only one refusal per second
			for _, port := range open {
				err := network.Host(2).Do(func() error { return visit(ctx, port.address, port.protocol, visitor.as) })
				if !errors.Is(err, visitor.reason) {
					t.Fatalf("%s, at %s: %v, want %v", visitor.name, port.address, err, visitor.reason)
				}
			}
			if !refusalLogged(t, ctx, all[0], "mdsd", visitor.logged) || !refusalLogged(t, ctx, all[1], "csd", visitor.logged) {
				return errors.New(visitor.name + ": not logged")
			}
			return nil
		})
	}
	plainGetsNothing(t, network.Host(2))

	// Of a machine that has joined, roles and files decide.
	token := all[0].paste(t, ctx, "pstorage -c pcs1 make-token --roles client")
	all[2].paste(t, ctx, "echo "+strings.TrimSpace(token)+" >/run/token; pstorage -c pcs1 auth-node --new --token-file /run/token")
	for command, reason := range map[string]string{
		"pstorage -c pcs1 rm-cs -f 1025":                                           "the roles client",
		"setpriv --reuid=65534 --regid=65534 --clear-groups pstorage -c pcs1 stat": trust.ErrNoRight.Error(),
	} {
		if out := all[2].paste(t, ctx, command+" 2>&1 || echo exit $?"); !strings.Contains(out, reason) ||
			!strings.Contains(out, "exit 5") || strings.Contains(out, "healthy") {
			t.Errorf("%s: %s; want %q and exit 5", command, out, reason)
		}
	}
	if !refusalLogged(t, ctx, all[0], "mdsd", "is not permitted to do this") {
		t.Error("it is not logged who wanted to drop a chunk server")
	}
	checkCloneIsNamed(t, ctx, all[1], all[2], file)
	checkLateComerRenews(t, ctx, all[1], certified(t, authority, node.Identity, expired))
}

// expired has a certificate end an hour ago.
func expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }

// checkLateComerRenews lets a machine come back that was off until its certificate had expired.
func checkLateComerRenews(t *testing.T, ctx context.Context, h *recipeHost, late *trust.Credentials) {
	t.Helper()
	text, err := late.Encode()
	if err != nil {
		t.Fatal(err)
	}
	const file = "/etc/pstorage/clusters/pcs1/auth_digest.key"
	h.paste(t, ctx, "cat >"+file+" <<'END'\n"+string(text)+"END\npstorage -c pcs1 stat")
	now, err := trust.ParseCredentials([]byte(h.paste(t, ctx, "cat "+file)))
	if err != nil || now.Identity.Node != late.Identity.Node || now.Due(time.Now()) {
		t.Errorf("its certificate is not renewed: %v", err)
	}
}

// checkCloneIsNamed gives a machine the credentials of another, as a copied disk has them. Both run
// on this kernel, so the clone is made to tell a boot of its own.
func checkCloneIsNamed(t *testing.T, ctx context.Context, original, clone *recipeHost, credentials string) {
	t.Helper()
	clone.paste(t, ctx, "cat >/etc/pstorage/clusters/pcs1/auth_digest.key <<'END'\n"+credentials+`END
echo 00000000-0000-4000-8000-000000000001 >/run/boot; mount --bind /run/boot /proc/sys/kernel/random/boot_id; pstorage -c pcs1 stat`)
	original.paste(t, ctx, "pstorage -c pcs1 stat")
	if out := clone.paste(t, ctx, "pstorage -c pcs1 stat --wide"); !strings.Contains(out,
		"host2 shares a certificate with a clone: 2 hosts use it (10.30.100.102, 10.30.100.103)") {
		t.Errorf("a clone is not named:\n%s", out)
	}
	clone.paste(t, ctx, "pstorage -c pcs1 auth-node --new --password-file /run/password")
	if out := clone.paste(t, ctx, "pstorage -c pcs1 list-nodes"); !strings.Contains(out, "host3 ") {
		t.Errorf("a clone gets no certificate of its own:\n%s", out)
	}
}

func mustParse(t *testing.T, a *trust.Authority) *x509.Certificate {
	t.Helper()
	c, err := x509.ParseCertificate(a.Certificate())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// refusalLogged tells whether a daemon's log has a refusal of the third host for a reason.
func refusalLogged(t *testing.T, ctx context.Context, h *recipeHost, daemon, reason string) bool {
	t.Helper()
	for line := range strings.Lines(h.paste(t, ctx, "cat /run/"+daemon+".log")) {
		if strings.Contains(line, "refused") && strings.Contains(line, "from=10.30.100.103:") && strings.Contains(line, reason) {
			return true
		}
	}
	return false
}

// plainGetsNothing sends what clients of plain connections begin with. Only gRPC is answered: with
// the reason, which TestOnlyMachinesThatHaveJoinedAreAnswered looks at.
func plainGetsNothing(t *testing.T, from *hosts.Host) {
	t.Helper()
	for _, port := range open {
		if port.protocol == trust.Control {
			continue
		}
		err := from.Do(func() error {
			c, err := net.Dial("tcp", port.address)
			if err != nil {
				return err
			}
			defer c.Close()
			if _, err := c.Write(bytes.Repeat([]byte{0}, 200)); err != nil {
				return err
			}
			if answer, _ := io.ReadAll(c); len(answer) > 0 {
				return errors.New("it was answered " + hex.EncodeToString(answer))
			}
			return nil
		})
		if err != nil {
			t.Errorf("plain, at %s: %v", port.address, err)
		}
	}
}

// Nobody on the network reads the password, data, or what a volume is called.
func TestNothingCanBeReadOnTheWire(t *testing.T) {
	t.Parallel()
	need(t, "qemu-img")
	const volume, data, size = "payroll-2026", "what everybody earns", 4 << 20
	ctx := newContext(t)
	network, all := newNamedHosts(t, ctx, 2)
	stop, err := network.Record()
	if err != nil {
		t.Fatal(err)
	}
	closedCluster(t, ctx, all)
	all[0].paste(t, ctx, "(yes '"+data+"' || true) | head -c "+itoa(size)+" >/run/data.raw; pstorage -c pcs1 convert /run/data.raw volume:"+volume+
		" --replicas 1; pstorage -c pcs1 convert volume:"+volume+" /run/back.raw; cmp /run/data.raw /run/back.raw")
	frames, err := stop()
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(frames, []byte(trust.Data)) || len(frames) < 2*size {
		t.Errorf("only %d bytes were recorded, without the data", len(frames))
	}
	for _, secret := range []string{password, volume, data} {
		if bytes.Contains(frames, []byte(secret)) {
			t.Errorf("%q can be read", secret)
		}
	}
}
