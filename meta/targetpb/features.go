package targetpb

// Features says what the version of a target daemon supports. Each value includes the lower ones.
type Features uint32

const (
	// AnyVolume has kept LUNs and shared addresses, and ends the sessions of removed initiators.
	AnyVolume Features = 1 + iota
	// SAN has LUN masks, targets that span hosts, and marked serial numbers.
	SAN
	// SomeNetworks serves a resource while the networks of some of its addresses are down.
	SomeNetworks
	// NVMe serves NVMe subsystems.
	NVMe
	// Current has all features of this version.
	Current = NVMe
)
