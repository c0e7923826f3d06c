package daemons

import "strings"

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
