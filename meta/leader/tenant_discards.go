package leader

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// discardAge is how long discarded data is assumed to stay on the disks: two rounds of garbage
// collection.
const discardAge = 10 * time.Second

// tenantDiscards keeps tenants from outrunning garbage collection. A deletion or a rollback frees
// the quota at once, and the metadata does not record whose replicas are left to remove.
type tenantDiscards struct {
	mu     sync.Mutex
	byFile map[uint64]tenantDiscard
}

// tenantDiscard is an attempt to discard the data of a file. It may have failed.
type tenantDiscard struct {
	path      string
	allocated uint64
	at        time.Time
}

// note records the file, which may be nil, whose data an admitted request will discard.
func (d *tenantDiscards) note(v *fsm.View, f *fsm.File) {
	if f == nil || f.Node.Directory {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expire(); d.byFile == nil {
		d.byFile = map[uint64]tenantDiscard{}
	}
	if allocated := v.AllocatedBytes(f.ID); allocated > 0 {
		d.byFile[f.ID] = tenantDiscard{f.Path, allocated, time.Now()}
	}
}

func (d *tenantDiscards) expire() {
	maps.DeleteFunc(d.byFile, func(_ uint64, old tenantDiscard) bool { return time.Since(old.at) > discardAge })
}

// recent returns the bytes that were discarded below a directory within discardAge.
func (d *tenantDiscards) recent(v *fsm.View, directory string) (bytes uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.expire()
	for file, discard := range d.byFile {
		if !fsm.Within(discard.path, directory) {
			continue
		}
		if n := v.Node(file); n == nil || n.ReplacedBy != 0 || n.Trash != nil {
			bytes += discard.allocated
		}
	}
	return bytes
}

// check fails if a request gives a tenant space to write to, although the tenant has recently
// discarded more than its quota. A tenant can therefore still replace all of its volumes at once.
func (d *tenantDiscards) check(v *fsm.View, tenant string, demand tenantDemand) error {
	if !demand.addsSpace {
		return nil
	}
	directory, err := v.Lookup(tenant)
	if err != nil {
		return err
	}
	discarded := d.recent(v, tenant)
	for _, q := range directory.Quotas {
		if discarded > q.Limit {
			return &fsm.TenantError{Reason: metapb.TenantRefusal_BUSY,
				Message: fmt.Sprintf("the space of the deleted data of %s is still being freed; try again in %v", tenant[1:], discardAge)}
		}
	}
	return nil
}
