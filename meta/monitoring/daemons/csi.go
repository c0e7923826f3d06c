package daemons

import (
	"strings"
	"time"
)

// Kinds of the daemons on a CSI node. Their names end in the ID of their host (NameOnHost).
const (
	CSIDriver   = "csi"
	CSIDataPath = "csi-datapath"
)

// NameOnHost returns a daemon's name that includes the ID of its host.
func NameOnHost(name, hostID string) string { return name + "@" + hostID }

// SplitName reverses NameOnHost. The ID is empty for any other name.
func SplitName(full string) (name, hostID string) {
	if at := strings.LastIndexByte(full, '@'); at >= 0 {
		return full[:at], full[at+1:]
	}
	return full, ""
}

// LastSeenCSI returns when a CSI daemon of a host last answered a probe; zero: not to this leader.
func (r *Registry) LastSeenCSI(hostID string) (last time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, a := range r.known {
		if k.kind != CSIDriver && k.kind != CSIDataPath {
			continue
		}
		if _, id := SplitName(k.name); id != "" && id == hostID && a.vitals.answered.After(last) {
			last = a.vitals.answered
		}
	}
	return last
}
