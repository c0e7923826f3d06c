package view

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"pstorage/admin/views"
)

// last sorts after every name.
const last = "\xff"

// Rack is the hosts at one location.
type Rack struct {
	Name  string
	Hosts []*Host
}

// Racks groups hosts that are sorted by location.
func Racks(hosts []*Host) (racks []Rack) {
	for _, h := range hosts {
		name := RackName(h.Location)
		if len(h.Servers) == 0 {
			name = "Without chunk servers"
		}
		if len(racks) == 0 || racks[len(racks)-1].Name != name {
			racks = append(racks, Rack{Name: name})
		}
		racks[len(racks)-1].Hosts = append(racks[len(racks)-1].Hosts, h)
	}
	return racks
}

// RackName puts ROOM.ROW.RACK into words.
func RackName(location string) string {
	parts := strings.Split(location, ".")
	if len(parts) != 3 {
		return cmp.Or(location, "No location set")
	}
	return "Room " + parts[0] + ", row " + parts[1] + ", rack " + parts[2]
}

// Filled returns the bytes of a disk that cannot take new data.
func Filled(s views.Space) uint64 { return s.Total - min(s.Free, s.Total) }

// Initiator is a host that is logged in to a target, with its paths.
type Initiator struct {
	Name  string
	Paths []views.Session
}

// Initiators groups a target's sessions.
func Initiators(t views.Target) (all []Initiator) {
	by := map[string][]views.Session{}
	for _, s := range t.Sessions {
		by[s.Initiator] = append(by[s.Initiator], s)
	}
	for _, name := range slices.Sorted(maps.Keys(by)) {
		all = append(all, Initiator{name, by[name]})
	}
	return all
}
