// Package nqn recognizes NVMe qualified names. A target whose name is one is an NVMe subsystem, and
// any other target is served over iSCSI.
package nqn

import (
	"regexp"
	"strings"
)

const (
	// Prefix is put before the short name of a subsystem.
	Prefix = "nqn.2014-04.com.pstorage:"
	// Reserved begins the names that the specification assigns.
	Reserved = "nqn.2014-08.org.nvmexpress."
	// Discovery is the name of the discovery subsystem, which every portal has.
	Discovery = Reserved + "discovery"
	// DefaultPort is the TCP port of a portal that names none.
	DefaultPort = 4420
	// MaxGroup is the highest portal group of a subsystem. Each has its own range of controller IDs.
	MaxGroup = 63
)

var beginning = regexp.MustCompile(`^(?i)nqn\.[0-9]{4}-[0-9]{2}\.`)

// Is reports whether a name begins like an NQN.
func Is(name string) bool { return beginning.MatchString(name) }

// Full returns the NQN for a short name, and an NQN or an empty name as it is.
func Full(name string) string {
	if name == "" || Is(name) {
		return name
	}
	return Prefix + strings.ToLower(name)
}
