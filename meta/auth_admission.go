package meta

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

// admission decides on the leader which machines become nodes (join.Cluster).
type admission struct{ server *Server }

// elsewhere returns nil on the leader, else an error that names the leader.
func (a *admission) elsewhere() error {
	if address := a.server.leaderAddress(); address != "" {
		return join.Elsewhere(address)
	}
	return join.ErrNotNow
}

// Password implements join.Cluster.
func (a *admission) Password(_ context.Context, cluster string) (secret join.Secret, err error) {
	l := a.server.leader.Load()
	if l == nil {
		return secret, a.elsewhere()
	}
	err = a.server.View(func(v *fsm.View) error {
		if name, _ := v.Cluster(); name != cluster {
			return join.ErrCluster
		}
		p := v.Password()
		if p == nil {
			return join.ErrNoPassword
		}
		secret = join.Secret{Salt: p.PasswordSalt, Hash: p.PasswordHash, Rounds: p.PasswordRounds}
		return nil
	})
	return secret, err
}

// Admit implements join.Cluster.
func (a *admission) Admit(ctx context.Context, who join.Applicant) (*join.Issued, error) {
	l := a.server.leader.Load()
	if l == nil {
		return nil, a.elsewhere()
	}
	issued, err := l.members.admit(ctx, who)
	if errors.Is(err, leader.ErrDeposed) || errors.Is(err, fsm.ErrTerm) {
		return nil, a.elsewhere()
	}
	return issued, refusalOf(err)
}

// refusalOf turns the reason why a machine gets no certificate into an error of package join.
func refusalOf(err error) error {
	for why, told := range map[error]error{fsm.ErrToken: join.ErrToken, fsm.ErrRevoked: trust.ErrRevoked, fsm.ErrUnknownNode: trust.ErrRevoked,
		fsm.ErrNoAuthority: join.ErrNotNow, leader.ErrNoKey: join.ErrNotNow, fsm.ErrInvalid: trust.ErrRequest} {
		if errors.Is(err, why) {
			return fmt.Errorf("%w (%w)", told, err)
		}
	}
	return err
}

// admit signs a certificate, and returns it once the log has the node.
func (m *membership) admit(ctx context.Context, who join.Applicant) (*join.Issued, error) {
	c, err := m.application(who)
	if err != nil {
		return nil, err
	}
	j := m.t.protection.now.Load()
	if len(j.Certificate) == 0 {
		return nil, fsm.ErrNoAuthority
	}
	authority, err := m.t.protection.open(j.authorities()[0])
	if err != nil {
		return nil, err
	}
	roles, err := trust.ParseRoles(c.Node.Roles)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, fsm.ErrInvalid)
	}
	c.Node.Roles, c.Node.Generation = roles.String(), j.Generation
	id := trust.Identity{Cluster: m.t.identity.ClusterID, Node: uuid.UUID(c.Node.Id), Roles: roles,
		Generation: j.Generation, Machine: c.Node.Machine, ClusterName: m.t.identity.Cluster}
	certificate, err := authority.Sign(who.Request, id, time.Now())
	if err != nil {
		return nil, err
	}
	if _, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_AdmitNode{AdmitNode: c}}); err != nil {
		return nil, err
	}
	m.t.log.Info("certificate issued", "machine", id.Machine, "node", id.Node, "roles", roles, "renewal", c.Renewal)
	if !c.Renewal {
		m.t.tell(event("node-joined", "{has|have} joined the cluster with the roles "+roles.String(), id.Machine))
	}
	return &join.Issued{Certificate: certificate, Authorities: j.told()}, nil
}

// application returns the record of a machine that gets a certificate. A machine that knows the
// password gets the roles that it asks for; one with a token, or one that is a node already, gets
// the roles on record.
func (m *membership) application(who join.Applicant) (*fsmpb.AdmitNode, error) {
	id := uuid.New()
	c := &fsmpb.AdmitNode{Node: &fsmpb.CertifiedNode{Id: id[:], Machine: who.Machine, Roles: who.Roles}, Now: time.Now().Unix()}
	err := m.t.View(func(v *fsm.View) error {
		switch {
		case who.Node != nil:
			have := v.CertifiedNode(who.Node.Node[:])
			if have == nil {
				return fsm.ErrUnknownNode
			}
			c.Renewal, c.Node = true, &fsmpb.CertifiedNode{Id: have.Id, Machine: have.Machine, Roles: have.Roles}
		case who.Token != nil:
			if name, _ := v.Cluster(); name != who.Cluster {
				return join.ErrCluster
			}
			token := v.Token(who.Token.ID)
			if token == nil {
				return fsm.ErrToken
			}
			hash := join.Hash(who.Token.Secret)
			c.Node.Roles, c.Token, c.TokenHash = token.Roles, token.Id, hash[:]
		}
		return nil
	})
	return c, err
}

// certify gives the cluster its certificate authority: the one that its first metadata server was
// created with, or else a new one.
func (m *membership) certify() {
	missing := false
	err := m.t.View(func(v *fsm.View) error { missing = v.Protection().Authority == nil; return nil })
	if err != nil || !missing {
		return
	}
	if err := m.admitFounder(); err != nil {
		m.t.log.Warn("cannot record the host that created the cluster", "error", err)
		return
	}
	c := &fsmpb.SetAuthority{}
	if j := m.t.protection.now.Load(); len(j.Certificate) > 0 {
		c.Authority, c.Mode = &fsmpb.Authority{Certificate: j.Certificate, Sealed: j.Sealed}, j.Mode
	} else if c.Authority, err = newAuthority(m.t.key, m.t.identity); err != nil {
		m.t.log.Debug("certificate authority not created yet", "error", err)
		return
	}
	if _, err = m.t.Propose(m.alive, &fsmpb.Command{Command: &fsmpb.Command_SetAuthority{SetAuthority: c}}); err == nil {
		err = m.t.protection.follow(m.t.View)
	}
	if err != nil {
		m.t.log.Warn("cannot store the certificate authority", "error", err)
	}
}
