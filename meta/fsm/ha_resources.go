package fsm

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// Kinds of parts. Part of the format: they are the fields of Part in ha.proto.
const (
	VolumePart  = 1
	TargetPart  = 2
	ExportPart  = 3
	MountPart   = 4
	AddressPart = 5
	UnitPart    = 6
	ScriptPart  = 7
	lastPart    = ScriptPart // of those that an administrator can add
	// TargetsAtPart stands for the targets that share an address. It is never stored.
	TargetsAtPart = 8
)

// Kinds of events. Part of the format.
const (
	Lost      = 0 // it went to another node, as its own was silent, or cut off from clients
	Planned   = 1 // it went by request
	Placed    = 2 // it got its first node
	Broke     = 3 // it keeps failing, and is retried only after pauses
	Mended    = 4 // it works again, or an administrator has cleared its failures
	Unfit     = 5 // it went to another node, as it did not work on its own
	lastEvent = Unfit
)

// Beginnings of the names of resources that follow from something else. Part of the format.
const (
	TargetResource = "iscsi:"
	ExportResource = "nbd:"
)

// Limits of resources.
const (
	maxResources = 1024 // that administrators have made, or changed
	maxParts     = 32
	// KeptEvents is how many events of a resource are kept.
	KeptEvents = 16
)

// Resources returns all resources, by name: those that administrators have made; the iSCSI targets
// on nodes that take part; and the exports with an address, if any node takes part.
func (v *View) Resources() (out []*fsmpb.Resource) {
	names := map[string]bool{}
	for _, key := range keysWith(v.resources, nil) {
		names[string(key)] = true
	}
	targets := map[string][]*fsmpb.Target{}
	for _, t := range v.targetList() {
		name := ResourceOf(t)
		targets[name] = append(targets[name], t)
	}
	for name, members := range targets {
		delete(names, name)
		if r := (resourceTable{v.txn}).ofTargets(resourceTable{v.txn}.record(name), members); r != nil {
			out = append(out, r)
		}
	}
	for _, e := range v.Exports() {
		names[ExportResource+e.Name] = true
	}
	for name := range names {
		if r := (resourceTable{v.txn}).get(name); r != nil {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *fsmpb.Resource) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// Resource returns the resource with a name, nil if there is none.
func (v *View) Resource(name string) *fsmpb.Resource { return resourceTable{v.txn}.get(name) }

// resourceTable has the HA resources: the bucket "resources", and what follows from targets
// and exports.
type resourceTable struct{ tx *txn }

func (resources resourceTable) get(name string) *fsmpb.Resource {
	r := resources.record(name)
	if strings.HasPrefix(name, TargetResource) {
		return resources.ofTargets(r, resources.tx.targetsOf(name))
	}
	if export, is := strings.CutPrefix(name, ExportResource); is {
		return resources.ofExports(r, export)
	}
	return r
}

// record returns what is stored of a resource, nil if that is nothing.
func (resources resourceTable) record(name string) *fsmpb.Resource {
	r := &fsmpb.Resource{}
	if name == "" || !resources.tx.getMessage(resources.tx.resources, []byte(name), r) {
		return nil
	}
	return r
}

// derivedResource completes the record of a resource that follows from something else.
func derivedResource(r *fsmpb.Resource, name string, parts []*fsmpb.Part) *fsmpb.Resource {
	if r == nil {
		r = &fsmpb.Resource{Name: name}
	}
	if r.Settings == nil {
		r.Settings = &fsmpb.ResourceSettings{}
	}
	r.Settings.Parts = parts
	return r
}

// ofTargets returns the resource of one target, or of all targets that share their addresses. It
// runs while any of them is started.
func (resources resourceTable) ofTargets(r *fsmpb.Resource, members []*fsmpb.Target) *fsmpb.Resource {
	if len(members) == 0 || servingNodeTable(resources).get(members[0].Host) == nil {
		return nil
	}
	t := members[0]
	parts := []*fsmpb.Part{{Kind: TargetsAtPart, Name: SharedAddress(t)}}
	addresses := t.Shared
	if len(addresses) == 0 {
		parts[0] = &fsmpb.Part{Kind: TargetPart, Name: t.Name}
		for _, ip := range addressesOf(t) {
			addresses = append(addresses, ip.String())
		}
	}
	for _, address := range addresses {
		parts = append(parts, &fsmpb.Part{Kind: AddressPart, Name: address})
	}
	r = derivedResource(r, ResourceOf(t), parts)
	r.Node, r.Settings.Stopped = t.Host, !slices.ContainsFunc(members, (*fsmpb.Target).GetEnabled)
	return r
}

// addressesOf returns the addresses that move with a target, each once.
func addressesOf(t *fsmpb.Target) (out []netip.Addr) {
	for _, p := range t.Portals {
		if _, ip, err := portalAddress(p.Address); err == nil && p.Host == "" && !slices.Contains(out, ip) {
			out = append(out, ip)
		}
	}
	return out
}

func (resources resourceTable) ofExports(r *fsmpb.Resource, name string) *fsmpb.Resource {
	e := resources.tx.export(name)
	if e == nil || e.Address == "" || len(keysWith(resources.tx.serving, nil)) == 0 {
		return nil
	}
	_, ip, err := portalAddress(e.Address)
	if err != nil {
		return nil
	}
	r = derivedResource(r, ExportResource+name, []*fsmpb.Part{{Kind: ExportPart, Name: name}, {Kind: AddressPart, Name: ip.String()}})
	if len(r.Settings.Nodes) == 0 {
		r.Settings.Nodes = e.Hosts
	}
	return r
}

// set creates a resource, or changes its settings.
func (resources resourceTable) set(c *fsmpb.SetResource) (*fsmpb.Resource, error) {
	s := c.Settings
	if s == nil {
		s = &fsmpb.ResourceSettings{}
	}
	r := resources.get(c.Name)
	derived := strings.HasPrefix(c.Name, TargetResource) || strings.HasPrefix(c.Name, ExportResource)
	switch {
	case derived && r == nil:
		return nil, fmt.Errorf("%s: %w", shorten(c.Name), ErrUnknownResource)
	case r != nil && c.Create:
		return nil, fmt.Errorf("resource %s: %w", c.Name, ErrExists)
	case derived:
		s.Parts, s.Stopped = nil, false
	case r == nil:
		r = &fsmpb.Resource{Name: c.Name}
	}
	if resources.record(c.Name) == nil && len(keysWith(resources.tx.resources, nil)) >= maxResources {
		return nil, fmt.Errorf("the maximum of %d resources has been reached: %w", maxResources, ErrInvalid)
	}
	if err := resources.claimVolumes(r, s); err != nil {
		return nil, err
	}
	r.Settings = s
	if err := checkResource(r, derived); err != nil {
		return nil, err
	}
	if err := resources.checkAddresses(r); err != nil {
		return nil, err
	}
	resources.tx.putMessage(resources.tx.resources, []byte(r.Name), r)
	return resources.get(r.Name), nil
}

func checkResource(r *fsmpb.Resource, derived bool) error {
	s := r.GetSettings()
	bad := !printable(r.GetName()) || len(s.GetParts()) > maxParts || len(s.GetNodes()) > maxServingNodes ||
		len(s.GetRole()) > maxExportName || len(r.GetEvents()) > KeptEvents
	for _, node := range s.GetNodes() {
		bad = bad || !printable(node)
	}
	if bad || !derived && len(s.GetParts()) == 0 {
		return fmt.Errorf("resource %q must have a name of 1 to %d bytes of printable text, and 1 to %d components: %w",
			shorten(r.GetName()), maxExportName, maxParts, ErrInvalid)
	}
	for _, p := range s.GetParts() {
		if err := checkPart(p); err != nil {
			return fmt.Errorf("resource %s: %w", r.GetName(), err)
		}
	}
	return nil
}

func checkPart(p *fsmpb.Part) error {
	rest := p.GetAt() + p.GetType() + p.GetOptions()
	bad := p.GetKind() == 0 || p.GetKind() > lastPart || !printable(p.GetName()) || rest != "" && !printable(rest)
	if p.GetKind() == MountPart {
		bad = bad || p.GetAt() == ""
	}
	if p.GetKind() == AddressPart {
		_, err := PartAddress(p)
		bad = bad || err != nil
	}
	if bad {
		return fmt.Errorf("component %d, %q: %w", p.GetKind(), shorten(p.GetName()), ErrInvalid)
	}
	return nil
}

// PartAddress returns the address in ADDRESS[/PREFIX][%INTERFACE].
func PartAddress(p *fsmpb.Part) (netip.Addr, error) {
	text, _, _ := strings.Cut(p.GetName(), "%")
	if prefix, err := netip.ParsePrefix(text); err == nil {
		text = prefix.Addr().String()
	}
	_, ip, err := portalAddress(text)
	if err == nil && ip.String() != text {
		err = fmt.Errorf("address %q: %w", shorten(p.GetName()), ErrInvalid)
	}
	return ip, err
}

// checkAddresses makes sure that an address belongs to one resource (R17).
func (resources resourceTable) checkAddresses(r *fsmpb.Resource) error {
	for _, p := range r.GetSettings().GetParts() {
		if p.Kind != AddressPart {
			continue
		}
		ip, err := PartAddress(p)
		if err != nil {
			return err
		}
		if owner := resources.addressOwner(ip, r.Name); owner != "" {
			return fmt.Errorf("address %s belongs to %s: %w", ip, owner, ErrExists)
		}
	}
	return nil
}

// addressOwner names the resource that has an address, besides one; empty: none has it.
func (resources resourceTable) addressOwner(ip netip.Addr, besides string) string {
	isAt := func(p *fsmpb.Portal) bool {
		_, at, _ := portalAddress(p.Address)
		return at == ip
	}
	for _, t := range resources.tx.targetList() {
		if name := ResourceOf(t); name != besides && slices.ContainsFunc(t.Portals, isAt) {
			return name
		}
	}
	return resources.otherAddressOwner(ip, besides)
}

// otherAddressOwner looks at everything but iSCSI targets.
func (resources resourceTable) otherAddressOwner(ip netip.Addr, besides string) string {
	for _, key := range keysWith(resources.tx.exports, nil) {
		e := resources.tx.export(string(key))
		if _, at, err := portalAddress(e.GetAddress()); err == nil && at == ip && ExportResource+e.Name != besides {
			return ExportResource + e.Name
		}
	}
	for _, key := range keysWith(resources.tx.resources, nil) {
		for _, p := range resources.record(string(key)).GetSettings().GetParts() {
			if at, err := PartAddress(p); p.Kind == AddressPart && err == nil && at == ip && string(key) != besides {
				return string(key)
			}
		}
	}
	return ""
}

// delete deletes a resource, or forgets the settings of one that follows from something else.
func (resources resourceTable) delete(c *fsmpb.DeleteResource) error {
	if resources.record(c.Name) == nil && resources.get(c.Name) == nil {
		return fmt.Errorf("%s: %w", shorten(c.Name), ErrUnknownResource)
	}
	resources.tx.delete(resources.tx.resources, []byte(c.Name))
	return nil
}

// place notes a decision about a resource, if it still is as the leader has seen it.
func (resources resourceTable) place(c *fsmpb.PlaceResource) (*fsmpb.Resource, error) {
	r, e := resources.get(c.Name), c.Event
	switch {
	case r == nil:
		return nil, fmt.Errorf("%s: %w", shorten(c.Name), ErrUnknownResource)
	case e == nil || len(e.Why) > maxComment || len(c.Broken) > maxComment || e.Kind > lastEvent:
		return nil, fmt.Errorf("resource %s: invalid event type %d: %w", r.Name, e.GetKind(), ErrInvalid)
	case r.Generation != c.Generation || r.Node != e.From:
		return nil, fmt.Errorf("resource %s: generation %d on %q, now %d on %q: %w", r.Name, c.Generation, shorten(e.From), r.Generation, r.Node, ErrConflict)
	case e.To != e.From && servingNodeTable(resources).get(e.To) == nil:
		return nil, fmt.Errorf("node %s: %w", shorten(e.To), ErrUnknownNode)
	case !resources.hasPortal(r.Name, e.To):
		return nil, fmt.Errorf("resource %s has no portal on node %s: %w", r.Name, shorten(e.To), ErrConflict)
	}
	kept := resources.record(r.Name)
	if kept == nil {
		kept = &fsmpb.Resource{Name: r.Name}
	}
	kept.Node, kept.Generation = e.To, r.Generation
	if e.To != r.Node {
		kept.Generation++
		resources.registerTargets(r.Name, e.To)
	}
	e.Generation = kept.Generation
	kept.Broken, kept.Events = c.Broken, append(kept.Events, e)
	kept.Events = kept.Events[max(0, len(kept.Events)-KeptEvents):]
	resources.tx.putMessage(resources.tx.resources, []byte(r.Name), kept)
	return resources.get(r.Name), nil
}

// registerTargets registers all targets of a resource on a node.
func (resources resourceTable) registerTargets(resource, node string) {
	if !strings.HasPrefix(resource, TargetResource) {
		return
	}
	for _, t := range resources.tx.targetsOf(resource) {
		t.Host = node
		resources.tx.putTarget(t)
	}
}

// registeredElsewhere counts a change of node by an administrator for the resource of a target.
func (resources resourceTable) registeredElsewhere(resource string) {
	if r := resources.record(resource); r != nil {
		r.Generation++
		resources.tx.putMessage(resources.tx.resources, []byte(r.Name), r)
	}
}

// checkServing looks for invalid nodes and resources. What a resource follows from may be gone.
func (v *View) checkServing() error {
	for _, key := range keysWith(v.serving, nil) {
		if n := (servingNodeTable{v.txn}).get(string(key)); n == nil || n.Id != string(key) || checkServingNode(n) != nil {
			return fmt.Errorf("invalid record of node %q: %w", key, ErrCorrupt)
		}
	}
	for _, key := range keysWith(v.resources, nil) {
		r := resourceTable{v.txn}.record(string(key))
		derived := strings.HasPrefix(string(key), TargetResource) || strings.HasPrefix(string(key), ExportResource)
		if r == nil || r.Name != string(key) || checkResource(r, derived) != nil || (resourceTable{v.txn}).checkAddresses(r) != nil {
			return fmt.Errorf("invalid record of resource %q: %w", key, ErrCorrupt)
		}
	}
	return nil
}

// forget deletes the record of a resource that has no target left.
func (resources resourceTable) forget(name string) {
	if len(resources.tx.targetsOf(name)) == 0 {
		resources.tx.delete(resources.tx.resources, []byte(name))
	}
}
