// Package join gives a machine the certificate by which the nodes of its cluster know it: the first
// one for the cluster's password or for a token, further ones for the last.
//
// # DESIGN
//
// Client and Session are the two sides, each a state machine: a message comes, a message is
// returned. They know nothing of connections. WithPassword, WithToken and Renew run a Client,
// and Service runs a Session for each machine that a transport.Listener hands it. What holds:
//
//   - The password never leaves the machine, nor anything to try passwords with: SPAKE2+ (package
//     spake2plus). Who plays the server learns whether one guess was right, and the machine stops.
//   - An exchange is worth something on its own connection only: what is unique to that (RFC 9266,
//     tls-exporter) is in SPAKE2+'s context. Somebody in the middle has two connections, so neither
//     side's confirmation fits. So a joining machine need not know the server's certificate.
//   - A guess is counted before it is answered, and is forgiven if it was right (Limits). So many
//     at a time gain nothing.
//   - A token is sent only to a server whose certificate was signed by the authority that the token
//     names. The cluster uses it up in the same step in which it admits the machine.
//   - Nothing is signed (Cluster.Admit) before the machine has proved its right to it.
//
// The cluster has the hash of its password for as long as it has had one; w0 and w1 of SPAKE2+ are
// made of that. So who has read a metadata server's disk can join. It could anyway: there is the
// key of the authority as well.
//
// Goroutines: none of its own. Locks: Limits has one, under which nothing blocks.
//
// # Format (version 1, little endian)
//
// TLS 1.3 in the protocol trust.Join (package transport). Each message is
//
//	u32 bytes that follow, at most 16 KiB    u8 kind    fields
//
// A number is a u32. Text and bytes have a u16 before them: how many.
//
//	from the machine                               from the server
//	1 Begin    version, cluster               -->
//	                                          <--  16 Salt     salt, rounds (PBKDF2, SHA-256)
//	2 Share    share                          -->
//	                                          <--  17 Answer   share, confirmation
//	3 Confirm  confirmation, application      -->
//	                                          <--  18 Issued   certificate, authorities
//
//	4 Claim    version, cluster, token's id   -->
//	           and secret, application        <--  18 Issued
//
//	5 Renewal  version, application           -->
//	                                          <--  18 Issued
//
// In the place of any answer may be 19 Refused: reason, seconds to wait, address to go to, text. An
// application is a request for a certificate (PKCS #10, DER), the machine's name, and the roles
// that it wants, apart by commas. Issued has the number of authorities before them; certificates
// are DER.
//
// A token is text: pst1.ID.SECRET.AUTHORITY, in unpadded base64url: 8 random bytes, 16 random
// bytes, and the SHA-256 of the authority's certificate.
package join

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/meta/trust"
)

// Errors that a caller may treat differently.
var (
	ErrPassword   = errors.New("wrong password, or the connection was intercepted")
	ErrNoPassword = errors.New("the cluster has no password; join with a token")
	ErrToken      = errors.New("the token is unknown, already used or expired")
	ErrServer     = errors.New("the token is for another cluster")
	ErrCluster    = errors.New("the server belongs to another cluster")
	ErrWait       = errors.New("too many wrong passwords")
	ErrElsewhere  = errors.New("another metadata server is the leader")
	ErrProtocol   = errors.New("protocol error")
	ErrNotNow     = errors.New("the cluster cannot admit hosts at the moment")
)

// Cluster is what decides who becomes a node: the metadata server that leads.
type Cluster interface {
	// Password returns what is kept of the password of the cluster with the name. It fails with
	// ErrCluster, ErrNoPassword, or a Refused that says which server leads.
	Password(ctx context.Context, cluster string) (Secret, error)
	// Admit makes the applicant a node and signs its certificate. Of a token it checks all, and uses
	// it up in the same step.
	Admit(ctx context.Context, a Applicant) (*Issued, error)
}

// Secret is what a cluster keeps of its password.
type Secret struct {
	Salt   []byte
	Hash   []byte // PBKDF2, SHA-256
	Rounds uint32
}

// Applicant is a machine that has proved that it may have a certificate.
type Applicant struct {
	Application
	Cluster string          // what it wants to join; empty for a node
	Node    *trust.Identity // who it is already: its certificate is renewed; nil for a new one
	Token   *Claim          // by which it joins; nil: it knows the password, or is a node
}

// Application is what a machine asks for.
type Application struct {
	Request []byte
	Machine string
	Roles   string
}

// Error makes a Refused an error.
func (r *Refused) Error() string {
	text := r.Unwrap().Error()
	if r.Text != "" {
		text += ": " + r.Text
	}
	if r.Wait > 0 {
		text += fmt.Sprintf("; try again in %v", time.Duration(r.Wait)*time.Second)
	}
	if r.Address != "" {
		text += ": " + r.Address
	}
	return text
}

// Elsewhere refuses a machine because the metadata server at the address leads.
func Elsewhere(address string) *Refused {
	return &Refused{Reason: uint32(slices.Index(refusals, ErrElsewhere)), Address: address}
}

// refusals are the errors that have a reason of their own, which is where they stand here. Part of
// the format.
var refusals = []error{ErrNotNow, ErrPassword, ErrNoPassword, ErrToken, ErrCluster, ErrWait, ErrElsewhere, ErrProtocol,
	trust.ErrRevoked, trust.ErrForeign, trust.ErrAnonymous, trust.ErrRequest}

// Unwrap returns the reason.
func (r *Refused) Unwrap() error {
	if int64(r.Reason) >= int64(len(refusals)) { // of a later release
		return ErrNotNow
	}
	return refusals[r.Reason]
}

// refuse makes a Refused of an error. A machine that has proved nothing yet is told no more than
// the reason.
func refuse(err error, known bool) *Refused {
	var r *Refused
	if errors.As(err, &r) {
		return r
	}
	r = &Refused{}
	for i, reason := range refusals {
		if errors.Is(err, reason) {
			r.Reason = uint32(i)
		}
	}
	if known {
		r.Text = err.Error()
	}
	return r
}
