package advice

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	sector = 512 // the unit of sysfs
	block  = 4096
)

// OfServer returns warnings about the folder of a chunk server. others are the folders of the
// host's other chunk servers.
func (h Host) OfServer(dir string, others []string) []string {
	return slices.Concat(h.ofAny(dir), h.ofNeighbours(dir, others))
}

// OfSSD returns warnings about a folder for write journals or a read cache, for the chunk servers
// in some folders. A journal on the disk of its own server makes sense whatever that disk is.
func (h Host) OfSSD(dir string, servers []string) (warnings []string) {
	disks := h.disks(dir)
	if len(servers) == 1 && slices.Equal(disks, h.disks(servers[0])) {
		return nil
	}
	if i := slices.IndexFunc(disks, h.rotates); i >= 0 {
		warnings = append(warnings, fmt.Sprintf("%s is on %s, which is a rotational disk; place journals and caches on an SSD", dir, disks[i]))
	}
	return append(warnings, h.ofAny(dir)...)
}

// ofAny returns the warnings that hold for whatever the folder is used for.
func (h Host) ofAny(dir string) (warnings []string) {
	devices, disks := h.devices(dir)
	for _, device := range devices {
		if number(device, "start")*sector%block != 0 || number(device, "alignment_offset") != 0 {
			warnings = append(warnings,
				fmt.Sprintf("%s is on %s, which is not aligned to the disk's 4 KiB blocks, so every write may require a read; "+
					"use prepare_pstorage_drive to create an aligned partition",
					dir, filepath.Base(device)))
		}
		if level := attribute(device, "md/level") + attribute(device, "../md/level"); level != "" {
			warnings = append(warnings, fmt.Sprintf("%s is on a RAID array (%s); one chunk server per disk is safer and faster", dir, level))
		}
	}
	if why := h.doubtFlushes(dir, disks); why != "" {
		warnings = append(warnings, fmt.Sprintf("%s may lose flushed data in a power failure because %s; test it with "+
			"pstorage-hwflush-check", dir, why))
	}
	return warnings
}

// doubtFlushes returns a reason to believe that flushes do not reach the medium; empty: there is
// none. Only a power cut can show that they do.
func (h Host) doubtFlushes(dir string, disks []string) string {
	if slices.Contains(h.mountOptions(dir), "nobarrier") {
		return "it is mounted with nobarrier, which disables disk flushes"
	}
	for _, disk := range disks {
		types, _ := filepath.Glob(filepath.Join(h.sysBlock, disk, "device/scsi_disk/*/cache_type")) // the pattern is good
		caches := slices.ContainsFunc(append(types, filepath.Join(h.sysBlock, disk, "cache_type")), func(path string) bool {
			return strings.HasPrefix(attribute(path), "write back")
		})
		if caches && attribute(h.sysBlock, disk, "queue/write_cache") == "write through" {
			return disk + " has a write cache, but the kernel is configured not to flush it (queue/write_cache)"
		}
	}
	if len(disks) == 0 || slices.ContainsFunc(disks, func(disk string) bool { return !h.rotates(disk) }) {
		return ""
	}
	if took := h.flushTime(dir); took > 0 && took < fastestFlush {
		return fmt.Sprintf("%s is a rotational disk that completes a flush in %v, which indicates a write cache that is safe "+
			"only if it is battery-backed", disks[0], took.Round(time.Microsecond))
	}
	return ""
}

// ofNeighbours warns of what the chunk server shares with others, or with the system.
func (h Host) ofNeighbours(dir string, others []string) (warnings []string) {
	mine := h.disks(dir)
	if disk := common(mine, h.disks("/")); disk != "" {
		warnings = append(warnings, fmt.Sprintf("%s is on the system disk, %s; check that the intended disk is mounted", dir, disk))
	}
	var sameDisk, sameController []string
	var controller string
	for _, other := range others {
		theirs := h.disks(other)
		if common(mine, theirs) != "" {
			sameDisk = append(sameDisk, other)
		} else if c := common(h.controllers(mine), h.controllers(theirs)); c != "" {
			sameController, controller = append(sameController, other), c
		}
	}
	if len(sameDisk) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s is on the same disk as %s, so they share its throughput and fail together", dir, some(sameDisk)))
	}
	if len(sameController) > 0 {
		warnings = append(warnings,
			fmt.Sprintf("%s uses the same controller (%s) as %s, so they can fail together; use the default "+
				"failure-domain=host rather than failure-domain=disk",
				dir, controller, some(sameController)))
	}
	return warnings
}

func (h Host) controllers(disks []string) (all []string) {
	for _, disk := range disks {
		if c := h.controller(disk); c != "" {
			all = append(all, c)
		}
	}
	return all
}

// common returns the first element that two lists share; empty: none.
func common(a, b []string) string {
	if i := slices.IndexFunc(a, func(s string) bool { return slices.Contains(b, s) }); i >= 0 {
		return a[i]
	}
	return ""
}

// some names the first folder, and counts the others.
func some(dirs []string) string {
	if len(dirs) == 1 {
		return dirs[0]
	}
	return fmt.Sprintf("%s and %d more", dirs[0], len(dirs)-1)
}
