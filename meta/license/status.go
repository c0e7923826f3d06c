package license

import (
	"fmt"
	"time"
)

// Status is the state of a license.
type Status string

// The states of a license.
const (
	Active  Status = "ACTIVE"  // it is loaded, and within its terms
	Valid   Status = "VALID"   // it could be loaded
	Graced  Status = "GRACED"  // it is in its grace period, or the data take more than its capacity
	Expired Status = "EXPIRED" // the grace period is over too
	Invalid Status = "INVALID" // it is for another cluster, or has not started
)

// Use is what a license is compared with.
type Use struct {
	HWID string
	Now  time.Time
	Data uint64 // bytes that chunks take, each counted once
}

// Status returns the state of a license that is loaded, and the reason unless it is Active.
func (l *License) Status(u Use) (s Status, why string) {
	switch end := l.Expiration.Add(time.Duration(l.GracePeriod) * time.Second); {
	case l.HWID != "" && l.HWID != u.HWID:
		return Invalid, fmt.Sprintf("is for the cluster with HWID %s, but this cluster has %s", l.HWID, u.HWID)
	case u.Now.Before(l.Start):
		return Invalid, "is not valid until " + date(l.Start)
	case !l.Expiration.IsZero() && u.Now.After(end):
		return Expired, "expired on " + date(l.Expiration)
	case !l.Expiration.IsZero() && u.Now.After(l.Expiration):
		return Graced, fmt.Sprintf("expired on %s, and its grace period ends on %s", date(l.Expiration), date(end))
	case l.Capacity > 0 && u.Data > l.Capacity*GB:
		return Graced, fmt.Sprintf("covers %d GiB, which the stored data exceeds", l.Capacity)
	}
	return Active, ""
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// AllowChunks returns ErrRefused unless new chunks of so many bytes may be made.
func (l *License) AllowChunks(u Use, bytes uint64) error {
	if l == nil {
		return nil
	}
	if s, why := l.Status(u); s == Expired || s == Invalid {
		return fmt.Errorf("%w: %s %s", ErrRefused, l.KeyNumber, why)
	}
	if capacity := l.Capacity * GB; capacity > 0 && u.Data+bytes > capacity+capacity/100*uint64(l.GraceCapacity) {
		return fmt.Errorf("%w: %s covers %d GiB plus %d%%, all of which is used", ErrRefused, l.KeyNumber, l.Capacity, l.GraceCapacity)
	}
	return nil
}

// AllowReplicas returns ErrRefused unless a volume may be given so many replicas.
func (l *License) AllowReplicas(n uint32) error {
	if l != nil && l.Replicas > 0 && n > l.Replicas {
		return fmt.Errorf("%w: %s allows at most %d replicas", ErrRefused, l.KeyNumber, l.Replicas)
	}
	return nil
}

// AllowSnapshots returns ErrRefused unless snapshots may be taken.
func (l *License) AllowSnapshots() error {
	if l != nil && !l.Snapshots {
		return fmt.Errorf("%w: %s does not include snapshots", ErrRefused, l.KeyNumber)
	}
	return nil
}
