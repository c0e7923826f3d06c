package metapb

import "math"

// Values of Attributes.MultiAttach. Zero means that the attribute is inherited.
const (
	MultiAttachOff = 1
	MultiAttachOn  = 2
)

// Values of Attributes.WriteCache. Zero means that the attribute is inherited. If no directory sets
// it, iSCSI writes are durable, and other front ends use the cache.
const (
	WriteCacheOff = 1
	WriteCacheOn  = 2
)

// NoLimit is the value of a limit that overrides an inherited limit with none.
const NoLimit = math.MaxUint64

// TrashOff is the value of Attributes.Trash that overrides an inherited retention time.
const TrashOff = math.MaxUint32

// MaxTrashSeconds is the longest retention time of the trash.
const MaxTrashSeconds = 365 * 24 * 3600

// Bounds of the limits in Attributes.
const (
	MaxIOPSLimit      = 100_000_000
	MinBandwidthLimit = 64 << 10
	MaxBandwidthLimit = 1 << 40
	MaxBurstSeconds   = 3600
)

// DefaultBurstSeconds is the length of a burst if no attribute sets it.
const DefaultBurstSeconds = 10

// WritesThrough reports whether a value of write-cache makes a volume's writes durable before they
// are acknowledged.
func WritesThrough(writeCache uint32, isLUN bool) bool {
	return writeCache == WriteCacheOff || writeCache == 0 && isLUN
}

// IsPromise reports whether a value of Held.Promise is a promise, and not a retraction or none.
func IsPromise(number uint64) bool { return number%2 == 1 }
