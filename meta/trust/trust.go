// Package trust is how the nodes of a cluster prove who they are: certificates, the authority that
// signs them, the file that a machine keeps its own in, and TLS configurations that check them.
// Package transport makes connections of it, package join gives a machine its first certificate.
//
// # DESIGN
//
// A node is a machine that has joined a cluster. Its certificate says which node of which cluster
// it is and what it may do there (Roles); not where it is, so addresses may change. What holds:
//
//   - Node.Verify is the only judge. It believes a certificate if an authority of the cluster has
//     signed it, it names this cluster, its time has come and has not passed, the node is not
//     revoked, and it has one of the roles that the caller asks for. Both sides do so.
//   - Of a request for a certificate nothing counts but the key. Who signs says who it is.
//   - A key and its certificate are replaced together, so they always fit.
//   - A certificate can be renewed from the middle of its time on, and also outside that time:
//     a node may have been off for a year, or the clocks may have been ahead (VerifyExpired).
//   - Clients ignore the dates in a metadata server's own certificate (verifyServer). So a node
//     with a wrong clock still reaches the leader, which reports the clock.
//   - Which authority a node knows, it says in the handshake: a client by the server's name
//     (NameOf), a server by the authorities that it lists. A metadata server, which has the keys of
//     all, then shows a certificate of that one (Node.Others). So nodes that were off while the
//     authority changed can renew their certificates, too.
//   - The clocks of two nodes may differ by a day: certificates begin a day before they are made.
//
// Which nodes are revoked and what time it is, the caller tells (Node). No goroutines. File has a
// lock, which is held while the file is read; all other values never change.
//
// # Format: certificates
//
// X.509 version 3, ECDSA on P-256 with SHA-256. Of a node, for 90 days:
//
//	subject   CN the machine's name, O the cluster's, OU a role each: for people
//	URI       pstorage://CLUSTER/NODE?roles=ROLE,ROLE...     UUIDs; the one thing that is believed
//	          &generation=N after the Nth change of the cluster's authorities
//	usage     signatures; TLS client and server
//
// Of an authority, from 1970 until 10 years after it is made:
//
//	subject   CN "pstorage authority", O the cluster's name, serial number: random
//	URI       pstorage://CLUSTER
//	usage     signs certificates, and for web clients its predecessor (CrossSign)
//
// Roles are metadata, chunks, client, admin and viewer. A reader passes over roles and parameters
// that it does not know: a later release may have more.
//
// # Format: credentials file
//
// /etc/pstorage/clusters/NAME/auth_digest.key, PEM, at most 64 KiB, in this order:
//
//	PRIVATE KEY    the machine's, PKCS #8
//	CERTIFICATE    the machine's
//	CERTIFICATE    of an authority; one to three
//
// Text before a block is for people. Who can read the file can act for the machine, with all of its
// roles. So it is refused if others than its owner and its group can read it, or others than its
// owner can write it. To give a group the rights of an administrator, let the group read it.
package trust

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/google/uuid"
)

// Node is this machine as a member of its cluster: how it proves who it is, and whom it believes.
type Node struct {
	Credentials func() (*Credentials, error) // as they are now: File.Credentials
	Revoked     func(node uuid.UUID) bool    // what the cluster's list of nodes says; nil: nobody is
	Others      func() []*Credentials        // the same node's by other authorities; nil: none
	Now         func() time.Time             // nil: the machine's clock
}

// Introduced returns how a machine that has no credentials yet judges others: it believes the one
// authority among the certificates that has the fingerprint.
func Introduced(chain []*x509.Certificate, fingerprint [sha256.Size]byte) (*Node, error) {
	for _, c := range chain {
		if Fingerprint(c.Raw) != fingerprint {
			continue
		}
		authority, cluster, err := parseAuthorityCertificate(c.Raw)
		if err != nil {
			return nil, err
		}
		known := &Credentials{Identity: Identity{Cluster: cluster}, Authorities: []*x509.Certificate{authority}, roots: x509.NewCertPool()}
		known.roots.AddCert(authority)
		return &Node{Credentials: func() (*Credentials, error) { return known, nil }}, nil
	}
	return nil, ErrForeign
}

// HasValidCertificate reports whether the node's certificate is valid by its own clock.
func (n *Node) HasValidCertificate() bool {
	own, err := n.Credentials()
	return err == nil && own.ValidAt(n.now())
}

// CheckAuthority fails if all authorities that the node knows have expired by its own clock.
func (n *Node) CheckAuthority() error {
	var end time.Time
	if own, err := n.Credentials(); err == nil {
		for _, a := range own.Authorities {
			if a.NotAfter.After(end) {
				end = a.NotAfter
			}
		}
	}
	if end.IsZero() || !n.now().After(end) {
		return nil
	}
	return fmt.Errorf("the cluster's certificate authority expired on %s, and today is %s", day(end), day(n.now()))
}

func (n *Node) now() time.Time {
	if n.Now == nil {
		return time.Now()
	}
	return n.Now()
}

// Verify returns who the first of the certificates says that a peer is, if that can be believed and
// the peer has at least one of the roles.
func (n *Node) Verify(chain []*x509.Certificate, roles Roles) (Identity, error) {
	id, err := n.VerifyExpired(chain)
	if err != nil {
		return Identity{}, err
	}
	switch now := n.now(); {
	case now.After(chain[0].NotAfter):
		return Identity{}, fmt.Errorf("%v: %w on %s; today is %s", id, ErrExpired, day(chain[0].NotAfter), day(now))
	case now.Before(chain[0].NotBefore):
		return Identity{}, fmt.Errorf("%v: %w: it is valid from %s, and today is %s", id, ErrClock, day(chain[0].NotBefore), day(now))
	}
	if !id.Roles.Any(roles) {
		return Identity{}, fmt.Errorf("%v has the roles %v but needs one of %v: %w", id, id.Roles, roles, ErrRole)
	}
	return id, nil
}

// verifyServer is Verify for the server of a connection. The dates of a metadata server's own
// certificate prove nothing, as it has the authority's key. Raft checks them all the same: a server
// whose date is far off must not lead, since it would refuse every machine.
func (n *Node) verifyServer(chain []*x509.Certificate, protocol string, roles Roles) error {
	id, err := n.VerifyExpired(chain)
	if err != nil || protocol != Raft && id.isMetadataServer() && id.Roles.Any(roles) {
		return err
	}
	_, err = n.Verify(chain, roles)
	return err
}

// VerifyExpired is Verify for a node that wants its certificate renewed: its dates do not count,
// and any role will do.
func (n *Node) VerifyExpired(chain []*x509.Certificate) (Identity, error) {
	own, err := n.Credentials()
	if err != nil {
		return Identity{}, err
	}
	if len(chain) == 0 {
		return Identity{}, ErrAnonymous
	}
	id, err := IdentityOf(chain[0])
	if err != nil {
		return Identity{}, err
	}
	if id.Cluster != own.Identity.Cluster {
		return Identity{}, fmt.Errorf("%v has a certificate of another cluster, named %q (%v): %w", id, id.ClusterName, id.Cluster, ErrForeign)
	}
	if _, err := own.signed(chain[0]); err != nil {
		return Identity{}, fmt.Errorf("%v: %w", id, err)
	}
	return id, n.Standing(id)
}

// Standing fails if the node has been revoked. Whoever keeps a connection asks again once it can be
// found by those who revoke.
func (n *Node) Standing(id Identity) error {
	if n.Revoked != nil && n.Revoked(id.Node) {
		return fmt.Errorf("%v: %w", id, ErrRevoked)
	}
	return nil
}

func day(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
