package iscsi

import "bytes"

// software names the initiators that may reconnect with the login of a first connection. Their
// commands show the difference, because they never begin with I/O on a disk that they do not know.
// Other clients may, so the rule is not applied to them.
type software uint8

const (
	otherSoftware software = iota
	// libiscsi, which QEMU uses, has a new port for each connection. It begins the first with TEST
	// UNIT READY, and later ones with the commands of its application.
	libiscsi
	// windows keeps its port, and sends INQUIRY to each disk that it finds.
	windows
)

// Beginnings of ISIDs (RFC 7143, 11.12.5).
const (
	randomISID    = "\x80"
	microsoftISID = "\x40\x00\x01\x37" // enterprise number 311
)

// softwareOf recognizes an initiator by its first login request.
func softwareOf(h header) software {
	switch isid := h[8:14]; {
	case bytes.HasPrefix(isid, []byte(microsoftISID)):
		return windows
	case bytes.HasPrefix(isid, []byte(randomISID)) && h.u32(28) == 1 && h.cmdSN() > 1:
		return libiscsi
	}
	return otherSoftware
}
