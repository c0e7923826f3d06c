// Package san describes the targets that a front end serves, whatever their protocol: their LUNs
// and portals, and which initiators may use them. An NVMe subsystem is a target, its namespaces are
// LUNs, and its hosts are initiators.
package san

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
)

// Targets says which targets there are, with which LUNs, and who may use them. All methods may be
// called from any goroutine. Logins and discovery see a change at once, existing sessions only
// after Server.Changed.
type Targets interface {
	// List returns all targets of this portal.
	List(ctx context.Context) ([]Target, error)
	// Lookup returns the target with a name, which is spelled as the initiator has sent it. The error
	// is block.ErrNotFound if there is none.
	Lookup(ctx context.Context, name string) (Target, error)
}

// Target describes a target. Its slices are not changed after it was returned.
type Target struct {
	Name string // in lower case
	// Spelling is the name that is reported to initiators, where some would change or refuse Name;
	// empty: Name.
	Spelling string
	// Unlisted hides the target from discovery. Initiators that know its name may log in.
	Unlisted bool
	LUNs     []LUN
	// Initiators are the names of the initiators that may log in; none: all may.
	Initiators []string
	// Accounts are the accounts with which initiators authenticate themselves; none: there is
	// no authentication.
	Accounts []Account
	// Mutual is the account with which the target authenticates itself, to initiators that ask for it.
	// Its secret must not be one of those in Accounts.
	Mutual *Account
	// Portals are the addresses at which the target is served; none: all of the server's, in group 1.
	Portals []Portal
	// Groups are the states of the portals' groups. A group that is missing is active/optimized.
	Groups []PortGroup
	// Settings are by LUN number, and name HostGroups. A LUN without them is open to all initiators.
	Settings   map[int]LUNSettings
	HostGroups []HostGroup
	// Spanning says that the target has paths through several hosts, and Standby that this host must
	// not open its volumes.
	Spanning, Standby bool
}

// LUN is a logical unit of a target. It grows with its volume.
type LUN struct {
	Number    int    // 0 to 16383
	Volume    string // in the catalog
	BlockSize int    // 512 (also if 0) or 4096
	// PhysicalBlock is the size that initiators should align to: 512 or 4096 bytes; 0: BlockSize.
	PhysicalBlock int
	ReadOnly      bool
	// Removable: the medium can be ejected. Only for tests: hypervisors take such a disk for a floppy.
	Removable bool
	// ID and Contents are those of block.VolumeInfo. Unless Contents is 0, the LUN leads to no other
	// volume that takes the name.
	ID       [16]byte
	Contents uint64
	// TakenOver is that of block.VolumeInfo, for standby paths, which do not open the volume.
	TakenOver bool

	// set by LUNsFor
	Observer bool // the initiator may read, but not disturb others
	Standby  bool
}

// Portal is an address of a target, with the target port group it is in.
type Portal struct {
	Address string // IP:PORT, or IP for any port
	Group   uint16 // 0: 1
	Absent  bool   // no initiator can log in there now, so it is not reported
	Remote  bool   // it is on another host
}

// Account is a name with its secret.
type Account struct {
	User   string
	Secret Secret
	ID     uint64 // differs from that of an earlier account of the name
}

// ErrInvalid means that a target's description is invalid.
var ErrInvalid = errors.New("invalid configuration")

// NoInitiator, as the only name in Target.Initiators, admits no initiator.
const NoInitiator = "none"

// ValidBlockSize reports whether a logical unit can have blocks, logical or physical, of n bytes.
func ValidBlockSize(n int) bool { return n == 512 || n == 4096 }

const (
	// MaxLUN is the highest number of a LUN.
	MaxLUN = 1<<14 - 1
	// minSecret and maxSecret: at least 96 bits (RFC 7143, 12.1.3), and at most what the length byte
	// of CHAP allows.
	minSecret = 12
	maxSecret = 255
)

// Validate returns an error if the description is invalid.
func (t *Target) Validate() error {
	if !ValidName(t.Spelled()) {
		return fmt.Errorf("target name %q: %w", t.Spelled(), ErrInvalid)
	}
	seen := map[int]bool{}
	for _, l := range t.LUNs {
		switch {
		case l.Number < 0 || l.Number > MaxLUN:
			return fmt.Errorf("%s: LUN %d must be between 0 and %d: %w", t.Name, l.Number, MaxLUN, ErrInvalid)
		case seen[l.Number]:
			return fmt.Errorf("%s: LUN %d is defined twice: %w", t.Name, l.Number, ErrInvalid)
		case l.BlockSize != 0 && !ValidBlockSize(l.BlockSize):
			return fmt.Errorf("%s: LUN %d: block size %d must be 512 or 4096: %w", t.Name, l.Number, l.BlockSize, ErrInvalid)
		case l.PhysicalBlock != 0 && !ValidBlockSize(l.PhysicalBlock):
			return fmt.Errorf("%s: LUN %d: physical block size %d must be 512 or 4096: %w", t.Name, l.Number, l.PhysicalBlock, ErrInvalid)
		}
		seen[l.Number] = true
	}
	for _, p := range t.Portals {
		if net.ParseIP(p.Host()) == nil {
			return fmt.Errorf("%s: portal %q: %w", t.Name, p.Address, ErrInvalid)
		}
	}
	return t.validateAccounts()
}

func (t *Target) validateAccounts() error {
	all := t.Accounts
	if t.Mutual != nil {
		all = append(slices.Clone(all), *t.Mutual)
	}
	for _, a := range all {
		if a.User == "" || len(a.User) > maxSecret {
			return fmt.Errorf("%s: account name is %d bytes long: %w", t.Name, len(a.User), ErrInvalid)
		}
		if n := len(a.Secret.bytes); n < minSecret || n > maxSecret {
			return fmt.Errorf("%s: the secret of account %s is %d bytes long, but must be %d to %d: %w", t.Name, a.User, n, minSecret, maxSecret, ErrInvalid)
		}
	}
	for _, a := range t.Accounts {
		if t.Mutual != nil && a.Secret.Equal(t.Mutual.Secret) {
			return fmt.Errorf("%s: the mutual CHAP secret must differ from the secret of account %s: %w", t.Name, a.User, ErrInvalid)
		}
	}
	return nil
}

// Spelled returns the target's name as it is reported to initiators.
func (t *Target) Spelled() string { return cmp.Or(t.Spelling, t.Name) }

// Allows reports whether an initiator of a name may log in.
func (t *Target) Allows(initiator string) bool {
	return len(t.Initiators) == 0 || slices.ContainsFunc(t.Initiators, func(n string) bool { return n != NoInitiator && strings.EqualFold(n, initiator) })
}

// Host returns the portal's IP address.
func (p Portal) Host() string {
	if host, _, err := net.SplitHostPort(p.Address); err == nil {
		return host
	}
	return p.Address
}

// Tag returns the portal's group.
func (p Portal) Tag() uint16 { return max(p.Group, 1) }

// at reports whether a connection with this local address has come to the portal.
func (p Portal) at(local string) bool {
	if p.Address == local {
		return true
	}
	host, _, err := net.SplitHostPort(local)
	return err == nil && p.Address == host
}

// GroupAt returns the group of the portal that a connection has come to. ok is false if the target
// is not served there.
func (t *Target) GroupAt(local net.Addr) (tag uint16, ok bool) {
	if len(t.Portals) == 0 {
		return 1, true
	}
	for _, p := range t.Portals {
		if !p.Remote && p.at(local.String()) {
			return p.Tag(), true
		}
	}
	return 0, false
}

// PortGroups returns the port groups with their states, sorted.
func (t *Target) PortGroups() (list []PortGroup) {
	tags := []uint16{1}
	if len(t.Portals) > 0 {
		tags = tags[:0]
	}
	for _, p := range t.Portals {
		tags = append(tags, p.Tag())
	}
	slices.Sort(tags)
	for _, tag := range slices.Compact(tags) {
		g := PortGroup{Tag: tag}
		if i := slices.IndexFunc(t.Groups, func(g PortGroup) bool { return g.Tag == tag }); i >= 0 {
			g = t.Groups[i]
		}
		list = append(list, g)
	}
	return list
}

// Presents reports whether some initiator may use a volume through this host.
func (t *Target) Presents(volume string) bool {
	return !t.Standby && slices.ContainsFunc(t.LUNs, func(l LUN) bool {
		settings := t.Settings[l.Number]
		return l.Volume == volume && (!settings.Masked || len(settings.Groups) > 0)
	})
}

// Has reports whether a volume is one of the target's LUNs.
func (t *Target) Has(volume string) bool {
	return slices.ContainsFunc(t.LUNs, func(l LUN) bool { return l.Volume == volume })
}

// ValidName reports whether s has a length that is allowed for names, and only characters
// that print.
func ValidName(s string) bool {
	if s == "" || len(s) > 223 {
		return false
	}
	return !slices.ContainsFunc([]byte(s), func(c byte) bool { return c <= ' ' || c == 0x7f || c == ',' })
}
