package attr

import (
	"fmt"
	"slices"
	"strconv"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
)

// none is the value of a limit that overrides an inherited one.
const none = "none"

// WriteCache names the attribute that lets a volume acknowledge writes before they are durable.
const WriteCache = "write-cache"

// Serving lists the attributes that tell front ends how to serve a volume.
var Serving = []Attribute{onOff(Attribute{
	Name: "multi-attach", Usage: "let several hosts use the volume at the same time: `on|off`",
	Help:  "let several hosts use the volume at the same time",
	Label: "Multi-attach", Hint: "Lets several hosts use the volume at the same time.",
}, func(a *metapb.Attributes) *uint32 { return &a.MultiAttach }, func(v *View) **bool { return &v.MultiAttach }), onOff(Attribute{
	Name: WriteCache, Usage: "acknowledge writes before they are durable: `on|off`",
	Help:  "acknowledge writes before they are durable (default off for iSCSI)",
	Label: "Write cache", Hint: "Safe only if all clients flush. The default is off for iSCSI and NVMe, and on for other protocols.",
}, func(a *metapb.Attributes) *uint32 { return &a.WriteCache }, func(v *View) **bool { return &v.WriteCache }), iops.limit(Attribute{
	Name: "max-iops", Usage: "maximum reads and writes per second, or none", Help: "maximum reads and writes per second",
	Label: "IOPS limit", Hint: "The maximum number of reads and writes per second, or none.", Example: "1000",
}, func(a *metapb.Attributes) *uint64 { return &a.MaxIops }, func(v *View) **uint64 { return &v.MaxIOPS }), bandwidth.limit(Attribute{
	Name: "max-bandwidth", Usage: "maximum bytes per second, as a `SIZE` such as 100M, or none", Help: "maximum bytes read and written per second",
	Label: "Bandwidth limit", Hint: "The maximum number of bytes read and written per second, or none.", Example: "100M",
}, func(a *metapb.Attributes) *uint64 { return &a.MaxBandwidth }, func(v *View) **uint64 { return &v.MaxBandwidth }), iops.limit(Attribute{
	Name: "burst-iops", Usage: "IOPS allowed during a burst, or none", Help: "IOPS allowed during a burst",
	Label: "Burst IOPS", Hint: "The IOPS allowed during a burst, or none.", Example: "5000",
}, func(a *metapb.Attributes) *uint64 { return &a.BurstIops }, func(v *View) **uint64 { return &v.BurstIOPS }), bandwidth.limit(Attribute{
	Name: "burst-bandwidth", Usage: "bytes per second allowed during a burst, as a `SIZE`, or none", Help: "bytes per second allowed during a burst",
	Label: "Burst bandwidth", Hint: "The bytes per second allowed during a burst, or none.", Example: "500M",
}, func(a *metapb.Attributes) *uint64 { return &a.BurstBandwidth }, func(v *View) **uint64 { return &v.BurstBandwidth }), {
	Name: "burst-seconds", Usage: "maximum length of a burst, 1 to 3600",
	Syntax: "1...3600", Help: "maximum length of a burst (default 10)",
	Label: "Burst length", Hint: "The maximum length of a burst in seconds. The default is 10.", Example: "60",
	parse: parseBurstSeconds,
	view:  func(a *metapb.Attributes, v *View) { v.BurstSeconds = a.GetBurstSeconds() },
	text: func(v View) string {
		if v.BurstSeconds == 0 {
			return ""
		}
		return strconv.Itoa(int(v.BurstSeconds))
	},
}}

// SetsServing reports whether multi-attach or a limit is set, which needs metadata level 12.
func SetsServing(a *metapb.Attributes) bool {
	view := NewView(a)
	for _, attribute := range Serving {
		if attribute.text(view) != "" {
			return true
		}
	}
	return false
}

// onOff completes the description of a switch, given its fields in the message and in the view. The
// message has 0 for inherited, 1 for off and 2 for on.
func onOff(a Attribute, field func(*metapb.Attributes) *uint32, shown func(*View) **bool) Attribute {
	a.Syntax, a.Choices = "on|off", []string{"off", "on"}
	a.parse = func(text string, to *metapb.Attributes) error {
		if *field(to) = uint32(slices.Index(a.Choices, text) + 1); *field(to) == 0 {
			return fmt.Errorf("invalid %s value %q: must be on or off", a.Name, text)
		}
		return nil
	}
	a.view = func(from *metapb.Attributes, to *View) {
		if from != nil && *field(from) != 0 {
			*shown(to) = new(*field(from) == 2)
		}
	}
	a.text = func(v View) string {
		switch on := *shown(&v); {
		case on == nil:
			return ""
		case *on:
			return "on"
		}
		return "off"
	}
	return a
}

func parseBurstSeconds(text string, a *metapb.Attributes) error {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n < 1 || n > metapb.MaxBurstSeconds {
		return fmt.Errorf("invalid burst-seconds value %q: must be between 1 and %d", text, metapb.MaxBurstSeconds)
	}
	a.BurstSeconds = uint32(n)
	return nil
}

// unit is the way in which a kind of limit is written.
type unit struct {
	syntax   string
	min, max uint64
	parse    func(string) (uint64, error)
	format   func(uint64) string
}

var (
	iops = unit{"N", 1, metapb.MaxIOPSLimit,
		func(text string) (uint64, error) { return strconv.ParseUint(text, 10, 64) },
		func(n uint64) string { return strconv.FormatUint(n, 10) }}
	bandwidth = unit{"SIZE", metapb.MinBandwidthLimit, metapb.MaxBandwidthLimit, size.Parse, exactSize}
)

// exactSize formats an amount with a unit, unless that would round it.
func exactSize(n uint64) string {
	if again, _ := size.Parse(size.Format(n)); again == n {
		return size.Format(n)
	}
	return strconv.FormatUint(n, 10)
}

// limit completes the description of a limit, given its fields in the message and in the view.
func (u unit) limit(a Attribute, field func(*metapb.Attributes) *uint64, shown func(*View) **uint64) Attribute {
	a.Syntax = u.syntax + "|" + none
	a.parse = func(text string, to *metapb.Attributes) error {
		n, err := u.parse(text)
		switch {
		case text == none, err == nil && n == 0: // Ceph and QEMU use 0
			n = metapb.NoLimit
		case err != nil || n < u.min || n > u.max:
			return fmt.Errorf("invalid %s value %q: must be between %s and %s, or none", a.Name, text, u.format(u.min), u.format(u.max))
		}
		*field(to) = n
		return nil
	}
	a.view = func(from *metapb.Attributes, to *View) {
		switch {
		case from == nil || *field(from) == 0:
		case *field(from) == metapb.NoLimit:
			*shown(to) = new(uint64)
		default:
			*shown(to) = new(*field(from))
		}
	}
	a.text = func(v View) string {
		switch n := *shown(&v); {
		case n == nil:
			return ""
		case *n == 0:
			return none
		default:
			return u.format(*n)
		}
	}
	return a
}
