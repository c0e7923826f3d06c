package meta

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// receivers returns the names of the receivers of events that are set up on this machine.
func (s *Server) receivers() (names []string) {
	all, _ := s.config.Receivers() // a wrong line names none
	for _, r := range all {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return names
}

// unequalReceivers is a health.Source: the metadata servers that would not deliver events as others
// do, if they led.
func (m *membership) unequalReceivers(_ *fsm.View, add func(health.Condition)) {
	has := map[uint64][]string{m.t.identity.Node: m.t.receivers()}
	m.mu.Lock()
	for id, h := range m.reports {
		if time.Since(h.at) <= upFor {
			has[id] = h.receivers
		}
	}
	m.mu.Unlock()
	var all []string
	for _, names := range has {
		all = append(all, names...)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for id, names := range has {
		if lacks := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(names, name) }); len(lacks) > 0 {
			add(health.Condition{Code: catalog.DeliveryUnequal, Kind: health.MetadataServer, Object: strconv.FormatUint(id, 10),
				What: "{lacks|lack} event receivers that other metadata servers have: " + strings.Join(lacks, ", ")})
		}
	}
}
