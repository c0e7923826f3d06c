package registry

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"pstorage/meta/targetpb"
	"pstorage/target/internal/san"
)

// description is a target as it should be served.
type description struct {
	revision uint64
	info     san.Target
	owner    ownership
	err      error // why it cannot be served
}

// describeAll returns the enabled targets of an answer.
func describeAll(reply *targetpb.SyncReply, cfg *Config) map[string]*description {
	accounts := map[string]san.Account{}
	for _, c := range reply.GetCredentials() {
		accounts[c.GetUser()] = san.Account{User: c.GetUser(), Secret: san.NewSecret(c.GetSecret()), ID: c.GetId()}
	}
	all := map[string]*description{}
	for _, t := range reply.GetTargets() {
		if t.GetEnabled() {
			d := &description{revision: t.GetRevision()}
			if d.info, d.err = describe(t, accounts); d.err == nil && d.info.Spanning {
				d.span(t, cfg)
			}
			all[d.info.Name] = d
		}
	}
	return all
}

// span adds the hosts of a spanning target.
func (d *description) span(t *targetpb.Target, cfg *Config) {
	d.owner = ownership{host: t.HostId, elsewhere: t.HostId != cfg.HostID, address: t.RelayAddress}
	for i, p := range t.Portals {
		if d.info.Portals[i].Remote = p.HostId != cfg.HostID; p.HostId == t.HostId {
			d.owner.groups = append(d.owner.groups, uint16(p.Group))
		}
	}
	if cfg.Relay == nil {
		d.err = errors.New("this front end cannot serve paths through several hosts")
	}
}

// describeLUNs adds the LUNs of a target and their host groups.
func describeLUNs(info *san.Target, t *targetpb.Target, accounts map[string]san.Account) error {
	info.Settings = map[int]san.LUNSettings{}
	for _, l := range t.GetLuns() {
		lun := san.LUN{Number: int(l.GetNumber()), Volume: strings.TrimPrefix(l.GetPath(), "/"), BlockSize: int(l.GetBlockSize()),
			ReadOnly: l.GetReadOnly(), Contents: l.GetFile(), TakenOver: l.GetTakenOver()}
		if info.Spanning || protocolOf(info.Name) == nvme { // older leaders omit it, and a LUN that changes gets a new path
			copy(lun.ID[:], l.GetSerial())
		}
		settings := san.LUNSettings{Masked: l.GetMask() != nil || l.GetOffline(), Unblocked: l.GetUnblocked(), Size: int64(l.GetSize()),
			IsDisk: l.GetDisk() != ""}
		for _, g := range l.GetMask().GetGroups() {
			if !l.GetOffline() {
				settings.Groups = append(settings.Groups, san.Access{Group: g.GetName(), ReadOnly: g.GetReadOnly()})
			}
		}
		info.LUNs, info.Settings[lun.Number] = append(info.LUNs, lun), settings
	}
	for _, g := range t.GetHostGroups() {
		group := san.HostGroup{Name: g.GetName(), Initiators: g.GetInitiators()}
		if user := g.GetAccount(); user != "" {
			a, err := account(user, accounts)
			if err != nil {
				return err
			}
			group.Account = &a
		}
		info.HostGroups = append(info.HostGroups, group)
	}
	return nil
}

// describe converts a target of the registry.
func describe(t *targetpb.Target, accounts map[string]san.Account) (info san.Target, err error) {
	info = san.Target{Name: strings.ToLower(t.GetName()), Initiators: t.GetInitiators(), Groups: groupsOf(t)}
	info.Spanning = len(t.GetPortals()) > 0 && t.Portals[0].GetHostId() != ""
	if err := describeLUNs(&info, t, accounts); err != nil {
		return info, err
	}
	for _, p := range t.GetPortals() {
		address, err := portalAddress(p.GetAddress())
		if err != nil {
			return info, err
		}
		info.Portals = append(info.Portals, san.Portal{Address: address, Group: uint16(p.GetGroup())})
	}
	if len(info.Portals) == 0 {
		return info, fmt.Errorf("the target has no address")
	}
	if user := t.GetAccount(); user != "" {
		a, err := account(user, accounts)
		if err != nil {
			return info, err
		}
		info.Accounts = []san.Account{a}
	}
	if user := t.GetMutual(); user != "" {
		a, err := account(user, accounts)
		if err != nil {
			return info, err
		}
		info.Mutual = &a
	}
	return info, info.Validate()
}

func account(user string, accounts map[string]san.Account) (san.Account, error) {
	a, known := accounts[user]
	if !known {
		return san.Account{}, fmt.Errorf("account %s does not exist", user)
	}
	return a, nil
}

func groupsOf(t *targetpb.Target) (groups []san.PortGroup) {
	for _, g := range t.GetGroups() {
		groups = append(groups, san.PortGroup{Tag: uint16(g.GetId()), State: san.AccessState(g.GetState()), Preferred: g.GetPreferred()})
	}
	return groups
}

// defaultPort is the default port of iSCSI (RFC 7143, 4.2.7).
const defaultPort = "3260"

// portalAddress completes IP or IP:PORT to IP:PORT, in the form that the addresses of connections
// have.
func portalAddress(text string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.Trim(text, "[]"), defaultPort
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return "", fmt.Errorf("portal %q is not an IP address", text)
	}
	return net.JoinHostPort(ip.Unmap().String(), port), nil
}
