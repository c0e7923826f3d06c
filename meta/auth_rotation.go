package meta

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/internal/gate"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// # Rotation
//
// A new certificate authority takes the place of the old one while the cluster runs, in the steps
// of fsm.rotateAuthority. Each changes the generation. Clients of metadata servers hear of that
// within seconds, and renew their machine's certificate, with which come the authorities that all
// nodes accept then (client.follow).
//
// Invariant: any two nodes that are up accept each other. So a step is taken only when all metadata
// servers have applied the one before, and all nodes that are up have renewed their certificates
// since. Nodes that are off, nobody waits for. Metadata servers go on accepting the authority
// before the present one, and prove their identity by it where a node knows no other.
//
// expiryNotice is how long before its authority expires a cluster warns of that.
const expiryNotice = 180 * 24 * time.Hour

// pace is how long nodes may take to follow.
type pace struct {
	// upWithin is how long ago a node was heard from that counts as up. Clients that have a stream
	// open, or send requests, are heard from every 10 s.
	upWithin time.Duration
	// settle is how old a certificate must be, to count as one that has arrived. A node that did
	// not get the answer has asked again by then.
	settle time.Duration
}

var usualPace = pace{time.Minute, 30 * time.Second}

func (m *membership) pace() pace { return cmp.Or(m.t.config.pace, usualPace) }

// RotateAuthority begins the change to a new certificate authority.
func (m *membership) RotateAuthority(ctx context.Context, _ *metapb.RotateAuthorityRequest) (*metapb.RotateAuthorityReply, error) {
	if _, err := gate.Open(ctx, "the former certificate authority", m.noHostNeedsFormer()); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	next, err := newAuthority(m.t.key, m.t.identity)
	if err != nil {
		return nil, leader.Status(err)
	}
	if err := m.rotate(ctx, next); err != nil {
		return nil, leader.Status(err)
	}
	return &metapb.RotateAuthorityReply{}, nil
}

// rotationSteps is how many generations a rotation takes. The new authority signs from the second.
const rotationSteps = 3

// noHostNeedsFormer checks that a rotation locks no host out. It discards the former authority, by
// which a host that has missed the last rotation can still renew its certificate.
func (m *membership) noHostNeedsFormer() gate.Check {
	return gate.Check{Question: "a host has missed the last CA rotation", Run: func(context.Context) gate.Verdict {
		var behind []string
		err := m.t.View(func(v *fsm.View) error { behind = signedByFormer(v.Protection(), v.CertifiedNodes()); return nil })
		switch {
		case err != nil:
			return gate.Unknown(err)
		case len(behind) > 0:
			return gate.Needed(fmt.Errorf(`another rotation would lock out %s, which missed the last one; `+
				`run "pstorage stat" there to renew the certificate, or revoke it with "pstorage revoke-node"`, english.Names("host", behind, len(behind))))
		}
		return gate.Clear()
	}}
}

// signedByFormer returns the hosts whose certificates are from the former authority. Those with
// even older ones are locked out already. It returns none while a rotation is in progress.
func signedByFormer(p *fsmpb.Protection, nodes []*fsmpb.CertifiedNode) (machines []string) {
	if p.Next != nil || p.Leaving {
		return nil
	}
	for _, n := range nodes {
		if n.Revoked == 0 && n.Generation+1 < p.Generation && n.Generation+1+rotationSteps >= p.Generation {
			machines = append(machines, n.Machine)
		}
	}
	slices.Sort(machines)
	return slices.Compact(machines)
}

// rotate takes a step, from the generation that this server has applied.
func (m *membership) rotate(ctx context.Context, next *fsmpb.Authority) error {
	c := &fsmpb.RotateAuthority{Generation: m.t.protection.now.Load().Generation, Next: next}
	return m.protect(ctx, &fsmpb.Command{Command: &fsmpb.Command_RotateAuthority{RotateAuthority: c}})
}

// goOn takes the next step of a change of the authority, if it is time to.
func (m *membership) goOn() {
	if j := m.t.protection.now.Load(); j.Next == nil && !j.Leaving {
		return
	}
	if m.allFollow() != nil || len(m.late()) > 0 {
		return
	}
	if err := m.rotate(m.alive, nil); err != nil && !errors.Is(err, fsm.ErrConflict) {
		m.t.log.Warn("CA rotation is stalled", "error", err)
	}
}

// late returns the names of the machines that have to renew their certificates before the next
// step. It is not known which machines are up before this server has led for some time. Until then,
// all that are late count.
func (m *membership) late() (machines []string) {
	pace := m.pace()
	seenAll := time.Since(m.began) >= pace.upWithin
	_ = m.t.View(func(v *fsm.View) error {
		generation := v.Protection().Generation
		for _, n := range v.CertifiedNodes() {
			switch {
			case n.Revoked != 0, seenAll && !m.t.copies.seenRecently(n.Id, pace.upWithin):
			case n.Generation < generation, time.Since(time.Unix(n.Issued, 0)) < pace.settle:
				machines = append(machines, n.Machine)
			}
		}
		return nil
	})
	slices.Sort(machines)
	return slices.Compact(machines)
}

// authorityConditions is a health.Source: how far a change of the authority is, and when one is
// needed.
func (m *membership) authorityConditions(_ *fsm.View, add func(health.Condition)) {
	j := m.t.protection.now.Load()
	step := ""
	switch {
	case j.Next != nil:
		step = "a new certificate authority is being distributed and will start issuing certificates"
	case j.Leaving:
		step = "the new certificate authority is active, and the old one will be retired"
	}
	if step != "" {
		when := "shortly"
		if err := m.allFollow(); err != nil {
			when = "when all metadata servers are up and have received the change"
		} else if late := m.late(); len(late) > 0 {
			when = "when these hosts have renewed their certificates or are shut down: " + strings.Join(late[:min(len(late), maxLate)], ", ")
			if more := len(late) - maxLate; more > 0 {
				when += fmt.Sprintf(" and %d more", more)
			}
		}
		add(health.Condition{Code: catalog.AuthorityChange, What: step + " " + when})
		return
	}
	if c, err := x509.ParseCertificate(j.Certificate); err == nil && time.Until(c.NotAfter) < expiryNotice {
		add(health.Condition{Code: catalog.AuthorityExpires,
			What: "the certificate authority expires on " + c.NotAfter.UTC().Format(time.DateOnly) +
				", and so do all host certificates"})
	}
}

// maxLate is how many machines are named.
const maxLate = 5
