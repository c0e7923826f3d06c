// Package release says which programs can work together with this one. Stored data of every release
// can be opened, whatever this package says.
package release

import (
	"fmt"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
)

const (
	// Oldest is the oldest release whose programs may run in one cluster with this one.
	Oldest = "0.6"
	// OldestLevel is its metadata level. No leader serves at a lower one.
	OldestLevel = 15

	oldestMajor, oldestMinor = 0, 6
)

// ErrTooOld refuses a program of a release before Oldest.
var ErrTooOld = reason.New(codes.FailedPrecondition, "TOO_OLD", "older than version "+Oldest)

// ClusterTooOld tells a new program what to do about an old metadata server at an address.
func ClusterTooOld(address string) error {
	return fmt.Errorf("the cluster at %s has a metadata server that is %w; "+
		"stop all daemons and mounts of the cluster, install this version on all hosts, and start them", address, ErrTooOld)
}

// IsTooOld reports whether a version, as a program states it, names a release before Oldest. A
// packager can choose any text, which then says nothing.
func IsTooOld(version string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major < oldestMajor || major == oldestMajor && minor < oldestMinor
}
