package meta

import (
	"errors"
	"log/slog"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/trust"
)

// Founder is the machine on which a closed cluster is created. It gets a certificate with all roles
// before any server runs. That grants nothing new: the machine has the authority's key.
type Founder struct {
	Machine string
	Save    func(*trust.Credentials) error
}

// founder is a Founder in the identity file, from which the first leader records it in the state.
// Part of the format.
type founder struct {
	Node    uuid.UUID `json:"node"`
	Machine string    `json:"machine"`
}

// createClosed makes the certificate authority of a new cluster that is closed from the start, and
// the founder's certificate.
func createClosed(dir string, id *identity, first *Founder) error {
	key := loadKey(dir, slog.New(slog.DiscardHandler))
	authority, err := newAuthority(key, id)
	if err != nil {
		return err
	}
	j := &judgement{Mode: fsm.ModeClosed, Certificate: authority.Certificate, Sealed: authority.Sealed}
	if err := keepJudgement(dir, j); err != nil || first == nil {
		return err
	}
	id.Founder = &founder{uuid.New(), first.Machine}
	machine := trust.Identity{Cluster: id.ClusterID, Node: id.Founder.Node, Roles: trust.Everything, Machine: first.Machine, ClusterName: id.Cluster}
	credentials, err := (&protection{key: key}).sign(j.authorities()[0], j.authorities(), machine, time.Now())
	if err != nil {
		return err
	}
	return first.Save(credentials)
}

// admitFounder records the founder, so that its certificate can be renewed and revoked. It precedes
// SetAuthority, and is repeated until that is committed.
func (m *membership) admitFounder() error {
	f := m.t.identity.Founder
	if f == nil {
		return nil
	}
	node := &fsmpb.CertifiedNode{Id: f.Node[:], Machine: f.Machine, Roles: trust.Everything.String()}
	_, err := m.t.Propose(m.alive, &fsmpb.Command{Command: &fsmpb.Command_AdmitNode{AdmitNode: &fsmpb.AdmitNode{Node: node, Now: time.Now().Unix()}}})
	if err == nil {
		m.t.tell(event("node-joined", "{has|have} joined the cluster with the roles "+node.Roles, f.Machine))
	}
	if errors.Is(err, fsm.ErrExists) || errors.Is(err, fsm.ErrRevoked) {
		return nil
	}
	return err
}
