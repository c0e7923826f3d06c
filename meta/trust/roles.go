package trust

import (
	"fmt"
	"strings"
)

// Roles are what a node may do in its cluster: a set.
type Roles uint8

// The roles. Their names, below, are part of the format.
const (
	Metadata Roles = 1 << iota // be a metadata server
	Chunks                     // be a chunk server
	Client                     // use volumes and serve them to others
	Admin                      // change the cluster
	Viewer                     // look at it

	// Everything is all roles.
	Everything = Metadata | Chunks | Client | Admin | Viewer
)

var roleNames = []string{"metadata", "chunks", "client", "admin", "viewer"}

// Any tells whether the sets have a role in common.
func (r Roles) Any(other Roles) bool { return r&other != 0 }

// String lists the roles, apart by commas.
func (r Roles) String() string { return strings.Join(r.names(), ",") }

func (r Roles) names() (names []string) {
	for i, name := range roleNames {
		if r.Any(1 << i) {
			names = append(names, name)
		}
	}
	return names
}

// ParseRoles reads a list of roles, apart by commas.
func ParseRoles(list string) (roles Roles, err error) {
	for name := range strings.SplitSeq(list, ",") {
		role := roleOf(strings.TrimSpace(name))
		if role == 0 {
			return 0, fmt.Errorf("unknown role %q; the roles are %v", name, Everything)
		}
		roles |= role
	}
	return roles, nil
}

// roleOf returns 0 if there is no role of the name.
func roleOf(name string) Roles {
	for i, known := range roleNames {
		if name == known {
			return 1 << i
		}
	}
	return 0
}
