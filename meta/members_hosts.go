package meta

import (
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/metapb"
)

// memberControl implements hosts.Members.
type memberControl struct{ *membership }

func (m memberControl) List() []*metapb.Mds { return m.list() }

func (m memberControl) HandOver(to *metapb.Mds) error {
	return m.t.node.TransferLeadershipTo(consensus.ServerID(to.Id))
}

// nameHosts records the hosts that the metadata servers have reported.
func (m *membership) nameHosts() {
	var changed []*fsmpb.NameMember
	_ = m.t.View(func(v *fsm.View) error { // without a state, this leader is ending
		for _, member := range v.MetadataServers() {
			c := m.hostOf(fsm.MemberNumber(member.Id))
			if c.Host != "" && (c.Host != member.Host || c.HostName != member.HostName) {
				changed = append(changed, c)
			}
		}
		return nil
	})
	for _, c := range changed {
		if _, err := m.t.Propose(m.alive, &fsmpb.Command{Command: &fsmpb.Command_NameMember{NameMember: c}}); err != nil {
			m.t.log.Warn("cannot record the host of a metadata server", "server", c.Id, "error", err)
		}
	}
}

func (m *membership) hostOf(id uint64) *fsmpb.NameMember {
	if consensus.ServerID(id) == m.t.node.ID {
		return &fsmpb.NameMember{Id: id, Host: m.t.config.Host, HostName: m.t.config.HostName}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &fsmpb.NameMember{Id: id}
	if h := m.reports[id]; h != nil {
		c.Host, c.HostName = h.host, h.hostName
	}
	return c
}
