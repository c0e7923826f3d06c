package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/english"
)

// Host is a host with its disks, its targets, and all of its daemons.
type Host struct {
	*views.Host
	Status views.HostStatus // empty if the leader is of an earlier release
	// Reference names the host in commands. It is empty if Status is.
	Reference string
}

// State returns the word for the host's state. Maintenance, removal and daemons that are down take
// precedence over its disks and its high availability.
func (h *Host) State() string {
	if h.Status.State == "" || h.Status.State == "up" {
		return ServerState(h.Host.State)
	}
	return h.Status.State
}

// InService reports whether the host is neither in maintenance nor being removed.
func (h *Host) InService() bool {
	return h.Status.State != "maintenance" && h.Status.State != "removing"
}

var daemonNames = map[string]string{"csd": "chunk server", "mdsd": "metadata server"}

// Outage names the host's failed disks and the daemons that are not up; empty if there are none.
func (h *Host) Outage(disks []*Disk) string {
	var sentences, failed []string
	for _, d := range disks {
		if d.HasFailed() {
			failed = append(failed, d.Name)
		}
	}
	say := func(kind string, names []string, predicate string) {
		if len(names) > 0 {
			sentences = append(sentences, english.Sentence(english.Names(kind, names, len(names))+english.Agree(len(names), predicate)))
		}
	}
	say("disk", failed, " {is|are} out of service")
	for _, state := range [][2]string{{"down", " {is|are} down"}, {"failing", " {is|are} failing"}, {"unknown", " {has|have} not reported yet"}} {
		names := map[string][]string{}
		for _, d := range h.Status.Select("", state[0]) {
			if kind := daemonNames[d.Daemon]; kind != "" {
				names[kind] = append(names[kind], fmt.Sprint(d.ID))
			} else {
				names["daemon"] = append(names["daemon"], d.Daemon)
			}
		}
		for _, kind := range slices.Sorted(maps.Keys(names)) {
			say(kind, names[kind], state[1])
		}
	}
	return strings.Join(sentences, " ")
}

// OtherDaemons returns the daemons except chunk servers, which have a table of their own.
func (h *Host) OtherDaemons() []views.HostDaemon {
	return slices.DeleteFunc(slices.Clone(h.Status.Daemons), func(d views.HostDaemon) bool { return d.Daemon == "csd" })
}

// Texts returns the texts that a search matches.
func (h *Host) Texts() []string {
	texts := append(h.Host.Texts(), h.State())
	for _, d := range h.Status.Daemons {
		texts = append(texts, d.Daemon, d.State)
	}
	return texts
}

// ServerState returns the one word that the console uses for a state, whatever the kind of server.
// The output of commands keeps its older words, which scripts rely on.
func ServerState(status string) string {
	switch status {
	case "active", "avail":
		return "up"
	case "inactive", "offline", "unavail", "silent":
		return "down"
	}
	return status
}

// NewHosts adds its status to each host, and appends the hosts that have only a status, such as a
// witness. Chunk servers identify a host first, because a reinstalled host has its predecessor's
// name.
func NewHosts(known []*views.Host, statuses []views.HostStatus) (all []*Host) {
	byServer, byName, namesakes := map[uint64]*Host{}, map[string]*Host{}, map[string]int{}
	for _, k := range known {
		h := &Host{Host: k}
		all, byName[k.Name] = append(all, h), h
		for _, s := range k.Servers {
			byServer[uint64(s.ID)] = h
		}
	}
	for _, s := range statuses {
		namesakes[s.Name]++
	}
	assign := func(h *Host, s views.HostStatus) bool {
		if h == nil || h.Reference != "" {
			return false
		}
		if h.Status, h.Reference = s, s.Name; namesakes[s.Name] > 1 {
			h.Reference = s.ID
		}
		return true
	}
	rest := slices.DeleteFunc(slices.Clone(statuses), func(s views.HostStatus) bool {
		return slices.ContainsFunc(s.Select("csd"), func(d views.HostDaemon) bool { return assign(byServer[d.ID], s) })
	})
	for _, s := range rest {
		if assign(byName[s.Name], s) || assign(byName[s.ID], s) {
			continue
		}
		h := &Host{Host: &views.Host{Name: s.Name, State: s.State}}
		if assign(h, s); byName[s.Name] != nil {
			h.Name = s.ID
		}
		all, byName[h.Name] = append(all, h), h
	}
	return all
}
