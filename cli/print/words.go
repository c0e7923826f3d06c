package print

import (
	"strings"

	"pstorage/admin/size"
)

// Text returns the condition as stat words it, without its severity and age.
func (c Condition) Text() string { return printable(c.subject()) + printable(c.What) }

// Text returns the event's message as get-event words it, without how often it has repeated.
func (e Event) Text() string { return size.InText(printable(e.Message)) }

// State returns the word that stat has for the cluster.
func (s Status) State() string { return s.state() }

// ChunkServers returns how many chunk servers are up, and how many are part of the cluster.
func (s Status) ChunkServers() (up, all int) { return s.avail(), s.present() }

// MetadataServers returns how many metadata servers are up, and how many there are.
func (s Status) MetadataServers() (up, all int) { return s.mdsUp(), len(s.MDS) }

// Text returns what stat says about recovery, without its label; empty: nothing is copied.
func (r Recovery) Text() string {
	return strings.TrimPrefix(strings.TrimPrefix(r.line(), "Recovery: "), "[!] ")
}

// User returns the host that uses the volume, as ls names it; empty: none does.
func (v Volume) User() string { return v.used() }
