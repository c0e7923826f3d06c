package fsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/claim"
	"pstorage/meta/fsm/fsmpb"
)

// The prefixes are followed by the SHA-256 of the name, and the client. Part of the format.
const (
	clientClaimPrefix = "nbd-client/"
	refusalPrefix     = "refused-client/"
)

const (
	maxClaims   = 1 << 16
	maxRefusals = 1 << 10
	// maxPorts limits the claims of one initiator's random ports to one LUN. Such a port rarely
	// returns, so its claims would crowd out others.
	maxPorts = 16
)

// clientClaimTable stores the claims of NBD clients and iSCSI initiators (package claim). The
// message and the commands are named after NBD, which had them first.
type clientClaimTable struct{ tx *txn }

func (t clientClaimTable) records() boundedTable {
	return boundedTable{t.tx, clientClaimPrefix, maxClaims}
}

// refusals repeats the records that have caused a refusal, so that the status need not read all.
func (t clientClaimTable) refusals() boundedTable {
	return boundedTable{t.tx, refusalPrefix, maxRefusals}
}

func clientClaimKey(name, client string) []byte {
	hash := sha256.Sum256([]byte(name)) // it can have 4 KiB
	return append(hash[:], client...)
}

// get returns an empty record if there is none.
func (t clientClaimTable) get(key []byte) *fsmpb.NbdBinding {
	have := &fsmpb.NbdBinding{}
	t.records().get(key, have)
	return have
}

// bind records a claim, or marks an existing one to other data as blocked. It returns the earlier
// record, which is empty if the call is a repeat.
func (t clientClaimTable) bind(b *fsmpb.NbdBinding) (*fsmpb.NbdBinding, error) {
	if !printable(b.Client) || !printable(b.Volume) || b.Owner == 0 {
		return nil, fmt.Errorf("claim of client %q: %w", shorten(b.Client), ErrInvalid)
	}
	have := t.get(clientClaimKey(b.Export, b.Client))
	switch {
	case b.Invalidate && have.Volume == "":
	case b.Invalidate:
		t.put(b, &fsmpb.NbdBinding{Volume: b.Volume, Owner: have.Owner})
	case have.Volume == b.Volume && have.Owner == b.Owner && !have.Blocked:
		return &fsmpb.NbdBinding{}, nil
	case have.Volume == b.Volume, have.Volume == "":
		t.put(b, &fsmpb.NbdBinding{Volume: b.Volume, Owner: b.Owner})
		t.endPortRefusals(b)
	default:
		t.put(b, &fsmpb.NbdBinding{Volume: have.Volume, Owner: have.Owner, Blocked: true})
	}
	return have, nil
}

// endPortRefusals stops reporting the random ports of an initiator that has been admitted. Those of
// a killed program would be reported for ever. They keep their claims.
func (t clientClaimTable) endPortRefusals(b *fsmpb.NbdBinding) {
	for _, key := range t.refusals().keys(clientClaimKey(b.Export, b.Client+claim.PortSeparator+"80")) {
		t.refusals().delete(key)
		if record := t.get(key); record.Blocked {
			record.Blocked = false
			t.records().put(key, record)
		}
	}
}

func (t clientClaimTable) put(b, record *fsmpb.NbdBinding) {
	key := clientClaimKey(b.Export, b.Client)
	if t.tx.level() < ClaimLevel {
		t.records().put(key, record)
		return
	}
	t.delete(key)
	if claim.IsRandomPort(b.Client) {
		ports := t.records().keys(clientClaimKey(b.Export, claim.Initiator(b.Client)+claim.PortSeparator+"80"))
		if len(ports) >= maxPorts {
			t.delete(t.records().oldest(ports))
		}
	}
	record.Export = b.Export
	if t.records().put(key, record); record.Blocked {
		t.refusals().put(key, record)
	}
}

func (t clientClaimTable) delete(key []byte) {
	t.records().delete(key)
	t.refusals().delete(key)
}

// unbind deletes a claim if it still has the owner. Without an owner, it deletes only a blocked
// one.
func (t clientClaimTable) unbind(b *fsmpb.NbdBinding) error {
	key := clientClaimKey(b.Export, b.Client)
	switch have := t.get(key); {
	case b.Owner == 0 && !have.Blocked:
		return fmt.Errorf("client %s of %s: %w", shorten(b.Client), shorten(b.Export), ErrNotBlocked)
	case b.Owner == 0, b.Owner == have.Owner:
		t.delete(key)
	}
	return nil
}

// Claim is a stored claim, compared with the data that its name leads to now.
type Claim struct {
	claim.Claim
	Path    string // of the volume or ploop disk that has the name; empty: none
	Stale   bool   // the name leads to other data, or to none
	Refused bool   // it is stale, and its client has tried to connect
}

// Claims reads the claims of a view.
type Claims struct{ v *View }

// ClaimsOf returns the claims of a view.
func ClaimsOf(v *View) Claims { return Claims{v} }

// Record returns the record of a client, which may be empty.
func (c Claims) Record(name, client string) *fsmpb.NbdBinding {
	return clientClaimTable{c.v.txn}.get(clientClaimKey(name, client))
}

// Names returns the names by which clients can reach a volume or ploop disk.
func (c Claims) Names(path string) []string {
	file, n, _ := c.v.find(path)
	if n == nil || n.Directory {
		return nil
	}
	names := []string{path[1:], claim.Automatic(path[1:])}
	for _, e := range c.v.Exports() {
		if e.Path == path && e.Name != names[0] {
			names = append(names, e.Name)
		}
	}
	if l := c.v.lunOn(file, n); l != nil {
		names = append(names, claim.LUN(n.Target, l.Number))
	}
	return names
}

// Named returns the claims under a name.
func (c Claims) Named(name string) []Claim {
	return c.judge(clientClaimTable{c.v.txn}.records().keys(clientClaimKey(name, "")), func([]byte, uint64) string { return name })
}

// Refused returns the claims whose clients are being refused.
func (c Claims) Refused() []Claim {
	all := c.judge(clientClaimTable{c.v.txn}.refusals().keys(nil), func([]byte, uint64) string { return "" })
	return slices.DeleteFunc(all, func(one Claim) bool { return !one.Refused })
}

// All returns all claims. A record from below ClaimLevel has only the hash of its name. It is left
// out if neither an export, a LUN nor its volume has that name any more.
func (c Claims) All() []Claim {
	names := map[string]string{}
	note := func(name string) { names[string(clientClaimKey(name, ""))] = name }
	for _, e := range c.v.Exports() {
		note(e.Name)
	}
	for _, t := range c.v.Targets() {
		for _, l := range t.Luns {
			note(claim.LUN(t.Name, l.Number))
		}
	}
	return c.judge(clientClaimTable{c.v.txn}.records().keys(nil), func(hash []byte, file uint64) string {
		if c.v.node(file) != nil {
			volume := strings.TrimPrefix(c.v.pathOf(c.v.volumeOf(file)), "/")
			note(volume)
			note(claim.Automatic(volume))
		}
		return names[string(hash)]
	})
}

func (c Claims) judge(keys [][]byte, nameOf func(hash []byte, file uint64) string) (all []Claim) {
	for _, key := range keys {
		r := clientClaimTable{c.v.txn}.get(key)
		contents := claim.Contents(r.Volume)
		if r.Export == "" && r.Volume != "" {
			r.Export = nameOf(key[:sha256.Size], contents)
		}
		if r.Export == "" {
			continue
		}
		one := Claim{Name: r.Export, Client: string(key[sha256.Size:]), Data: r.Volume, Owner: r.Owner}
		var file uint64
		one.Path, file = c.resolve(claim.ParseName(r.Export))
		one.Stale = contents != file
		if one.Path != "" && file == 0 { // only front ends know the data
			one.Stale = r.Blocked || r.Volume == claim.Unknown || c.missesDiskRollback(one)
		}
		one.Stale = one.Stale || one.Path == ""
		one.Refused = r.Blocked && one.Stale && one.Path != ""
		all = append(all, one)
	}
	return all
}

// diskDescriptor ends the path of a ploop disk.
const diskDescriptor = "/DiskDescriptor.xml"

// countDiskRollback notes the rollback of a file in a directory with a ploop disk. The descriptor's
// own count would not change, or would even return to an earlier value.
func countDiskRollback(tx *txn, directory uint64) {
	if _, _, err := tx.entry(directory, diskDescriptor[1:], 0); err == nil && tx.level() >= ClaimLevel {
		n := tx.node(directory)
		n.Rollbacks++
		tx.putNode(directory, n)
	}
}

// missesDiskRollback reports whether a claim to a ploop disk predates a rollback of its files.
func (c Claims) missesDiskRollback(one Claim) bool {
	directory, isDisk := strings.CutSuffix(one.Path, diskDescriptor)
	_, n, _ := c.v.find(directory + "/")
	return isDisk && claim.FileRollbacks(claim.Contents(one.Data)) != n.GetRollbacks()
}

// resolve returns the volume that a name leads to. Its file is 0 for a snapshot or a ploop disk.
func (c Claims) resolve(name claim.Name) (path string, file uint64) {
	if name.Target != "" {
		for _, l := range c.v.target(name.Target).GetLuns() {
			if l.Number == name.Number {
				return c.v.pathOf(l.File), l.File
			}
		}
		return "", 0
	}
	path = "/" + name.Export
	if e := c.v.export(name.Export); e != nil && !name.ISCSI {
		if path = e.Path; e.Snapshot != "" {
			return path, 0
		}
	}
	file, _, err := c.v.find(path)
	switch {
	case err != nil && name.ISCSI && strings.Contains(path, "@"), err == nil && strings.HasSuffix(path, diskDescriptor):
		return path, 0
	case err != nil:
		return "", 0
	}
	return path, file
}
