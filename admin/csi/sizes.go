package csi

import (
	"cmp"
	"fmt"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/meta/fsm"
)

const (
	defaultSize = 1 << 30
	sizeUnit    = 1 << 20
)

// minimumSize returns the smallest volume that supports all capabilities.
func minimumSize(all []*spec.VolumeCapability) int64 {
	minimum := int64(block.SectorSize)
	for _, c := range all {
		if m := c.GetMount(); m != nil {
			minimum = max(minimum, fileSystems[cmp.Or(m.GetFsType(), defaultFileSystem)].minimumSize)
		}
	}
	return minimum
}

// chooseSize returns a size in a range that is at least minimum. It is a whole number of MiB if the
// range allows that. fallback applies if the range has no lower bound.
func chooseSize(r *spec.CapacityRange, minimum, fallback int64) (int64, error) {
	if r.GetRequiredBytes() < 0 || r.GetLimitBytes() < 0 {
		return 0, invalidf("the capacity range must not be negative")
	}
	limit := min(cmp.Or(r.GetLimitBytes(), fsm.MaxSize), fsm.MaxSize)
	wanted := max(minimum, cmp.Or(r.GetRequiredBytes(), min(fallback, limit/block.SectorSize*block.SectorSize)))
	for _, unit := range []int64{sizeUnit, block.SectorSize} {
		if wanted <= limit/unit*unit {
			return (wanted + unit - 1) / unit * unit, nil
		}
	}
	return 0, status.Errorf(codes.OutOfRange, "the volume needs at least %s in multiples of %d bytes, but the limit is %s",
		size.Format(uint64(wanted)), block.SectorSize, size.Format(uint64(limit)))
}

func inRange(r *spec.CapacityRange, bytes int64) bool {
	return bytes >= r.GetRequiredBytes() && (r.GetLimitBytes() == 0 || bytes <= r.GetLimitBytes())
}

// roundedLabel returns the value of labelRounded for a volume, or "" if it was not rounded up.
func roundedLabel(requested, actual int64) string {
	if requested <= 0 || requested >= actual {
		return ""
	}
	return fmt.Sprintf("%d/%d", requested, actual)
}

// requestedSize returns the size of a volume or snapshot before it was rounded up. Snapshots report
// that size, because Kubernetes restores none into a claim that requests less. A label from before
// the volume was last resized does not count.
func requestedSize(labels views.Labels, actual uint64) int64 {
	var requested, rounded uint64
	if _, err := fmt.Sscanf(labels[labelRounded], "%d/%d", &requested, &rounded); err == nil && rounded == actual {
		return int64(min(requested, actual))
	}
	return int64(actual)
}
