package meta

import (
	"crypto/x509"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/trust"
)

// trustedBy reports whether a client that trusts one authority accepts the console.
func trustedBy(t *testing.T, w *website, p *protection, a *sealedAuthority) bool {
	t.Helper()
	served, err := w.certificate(p, []string{"localhost"})
	if err != nil {
		t.Fatal(err)
	}
	chain, err := x509.ParseCertificates(slices.Concat(append([][]byte{a.Certificate}, served.Certificate...)...))
	if err != nil {
		t.Fatal(err)
	}
	options := x509.VerifyOptions{DNSName: "localhost", Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(chain[0])
	for _, c := range chain[2:] {
		options.Intermediates.AddCert(c)
	}
	_, err = chain[1].Verify(options)
	return err == nil
}

func TestWebClientsOfBothAuthoritiesAreServedDuringTheTransition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &protection{dir: t.TempDir(), key: &clusterKey{key: make([]byte, 32)}, log: slog.New(slog.DiscardHandler)}
		id := &identity{ClusterID: uuid.New(), Cluster: "pcs1"}
		var all []*sealedAuthority
		create := func() *sealedAuthority {
			a, err := newAuthority(p.key, id)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, boxOf(a))
			return all[len(all)-1]
		}
		running := &website{}
		expect := func(when string, former, present, next *sealedAuthority, want ...*sealedAuthority) {
			t.Helper()
			p.now.Store(&judgement{Former: former, Certificate: present.Certificate, Sealed: present.Sealed, Next: next})
			for i, a := range all {
				if got, restarted := trustedBy(t, running, p, a), trustedBy(t, &website{}, p, a); got != slices.Contains(want, a) || restarted != got {
					t.Errorf("%s: authority %d is served: %v; after a restart: %v", when, i, got, restarted)
				}
			}
		}
		a := create()
		expect("at first", nil, a, nil, a)
		time.Sleep(100 * 24 * time.Hour)
		b := create()
		expect("announced", nil, a, b, a, b)
		time.Sleep(trust.TransitionTime - time.Minute)
		expect("on the last day", a, b, nil, a, b)
		time.Sleep(2 * time.Minute)
		expect("after the transition", a, b, nil, b)
		c := create()
		d := create()
		expect("a rotation during a transition", b, c, d, b, c)
		expect("after that rotation", c, d, nil, c, d)
	})
}
