package targets

import (
	"bytes"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/trust"
)

// Claim is the host that a machine says it is. Name and Place may be empty.
//
// A host's identity and name belong to the machine that has last served as that host (admit). Until
// one has, as right after an upgrade, the names in the machines' certificates decide. A machine
// with the role admin may claim any host, since it can move every target anyway.
type Claim struct{ ID, Name, Place string }

// Check fails with PERMISSION_DENIED if the host belongs to another machine than peer.
func (c Claim) Check(v *fsm.View, peer trust.Identity) error {
	if peer.Roles.Any(trust.Admin) {
		return nil
	}
	// A target is registered under an identity or a name, so each is compared with both.
	unrecorded := map[string]bool{c.ID: true, c.Name: true}
	for _, h := range v.Hosts() {
		if h.Id != c.ID && h.Id != c.Name && h.Name != c.ID && h.Name != c.Name {
			continue
		}
		if err := c.checkRecord(v, peer, h); err != nil {
			return err
		}
		delete(unrecorded, h.Id)
		delete(unrecorded, h.Name)
	}
	for name := range unrecorded {
		if err := CheckName(v, peer, name); err != nil {
			return err
		}
	}
	return nil
}

func (c Claim) checkRecord(v *fsm.View, peer trust.Identity, h *fsmpb.Host) error {
	owner := v.CertifiedNode(h.Node)
	switch {
	case bytes.Equal(h.Node, peer.Node[:]):
		return nil
	case owner != nil && owner.Revoked == 0:
		return belongsTo(owner, h.Name, peer)
	case c.Place != "" && c.Place == h.Place: // the same installation, and not rebooted since
		return nil
	case len(h.Node) > 0 && peer.Machine != h.Name:
		return status.Errorf(codes.PermissionDenied,
			"%v is not allowed to act as host %q, which was revoked; to replace that host, join under its name (auth-node --new)", peer, h.Name)
	}
	return CheckName(v, peer, h.Name)
}

// CheckName fails with PERMISSION_DENIED if another machine has joined under a name, and peer has
// neither done so too nor has the role admin.
func CheckName(v *fsm.View, peer trust.Identity, name string) error {
	if name == "" || name == peer.Machine || peer.Roles.Any(trust.Admin) {
		return nil
	}
	for _, n := range v.CertifiedNodes() {
		if n.Machine == name && n.Revoked == 0 {
			return belongsTo(n, name, peer)
		}
	}
	return nil
}

func belongsTo(owner *fsmpb.CertifiedNode, host string, peer trust.Identity) error {
	return status.Errorf(codes.PermissionDenied, "%v is not allowed to act as host %q, because that identity belongs to host "+
		"%q (%v). If this host is a replacement, revoke the old one (revoke-node). If it is a clone, rename it "+
		"and run pstorage host-id --new",
		peer, host, owner.Machine, uuid.UUID(owner.Id))
}
