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
		warnings = append(warnings, fmt.Sprintf("%s is on %s, which rotates: journals and caches belong on an SSD", dir, disks[i]))
	}
	return append(warnings, h.ofAny(dir)...)
}

// ofAny returns the warnings that hold for whatever the folder is used for.
func (h Host) ofAny(dir string) (warnings []string) {
	devices, disks := h.devices(dir)
	for _, device := range devices {
		if number(device, "start")*sector%block != 0 || number(device, "alignment_offset") != 0 {
			warnings = append(warnings,
				fmt.Sprintf("%s is on %s, which is not aligned to the disk's blocks of 4 KiB: each write may have to read first. prepare_pstorage_drive aligns it",
					dir, filepath.Base(device)))
		}
		if level := attribute(device, "md/level") + attribute(device, "../md/level"); level != "" {
			warnings = append(warnings, fmt.Sprintf("%s is on an array (%s): the cluster is safer and faster with a chunk server on each of its disks", dir, level))
		}
	}
	if why := h.doubtFlushes(dir, disks); why != "" {
		warnings = append(warnings, fmt.Sprintf("%s may lose flushed data when the power fails: %s. pstorage-hwflush-check finds out", dir, why))
	}
	return warnings
}

// doubtFlushes returns a reason to believe that flushes do not reach the medium; empty: there is
// none. Only a power cut can show that they do.
func (h Host) doubtFlushes(dir string, disks []string) string {
	if slices.Contains(h.mountOptions(dir), "nobarrier") {
		return "it is mounted with nobarrier, so its disk gets no flushes"
	}
	for _, disk := range disks {
		types, _ := filepath.Glob(filepath.Join(h.sysBlock, disk, "device/scsi_disk/*/cache_type")) // the pattern is good
		caches := slices.ContainsFunc(append(types, filepath.Join(h.sysBlock, disk, "cache_type")), func(path string) bool {
			return strings.HasPrefix(attribute(path), "write back")
		})
		if caches && attribute(h.sysBlock, disk, "queue/write_cache") == "write through" {
			return disk + " has a write cache, and the kernel was told to send it no flushes (queue/write_cache)"
		}
	}
	if len(disks) == 0 || slices.ContainsFunc(disks, func(disk string) bool { return !h.rotates(disk) }) {
		return ""
	}
	if took := h.flushTime(dir); took > 0 && took < fastestFlush {
		return fmt.Sprintf("%s rotates, and confirms a flush in %v, so a cache answers. That is safe only with a battery", disks[0], took.Round(time.Microsecond))
	}
	return ""
}

// ofNeighbours warns of what the chunk server shares with others, or with the system.
func (h Host) ofNeighbours(dir string, others []string) (warnings []string) {
	mine := h.disks(dir)
	if disk := common(mine, h.disks("/")); disk != "" {
		warnings = append(warnings, fmt.Sprintf("%s is on %s, the disk of the system: is its own disk mounted?", dir, disk))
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
		warnings = append(warnings, fmt.Sprintf("%s is on the same disk as %s: they share its speed, and are lost together", dir, some(sameDisk)))
	}
	if len(sameController) > 0 {
		warnings = append(warnings,
			fmt.Sprintf("%s is behind the same controller (%s) as %s: "+
				"they can fail together, so failure-domain=disk does not keep replicas apart; host, the default, does",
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
