package iscsi

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"pstorage/blockstore/block"
	"pstorage/target/internal/san"
)

// volumeTargets has a target for each volume of a catalog, with the volume as LUN 1. All other
// properties of the LUNs are those of like.
//
// A target is named after its volume. iSCSI names have no capital letters, and of ASCII only
// letters, digits, dots, hyphens and colons (RFC 3722). Initiators convert or refuse anything else,
// each in its own way. So each volume has one spelling of this kind, which is listed, and an
// initiator may log in with any name that folds to it.
//
// If several volumes fold to the same spelling, it belongs to the volume that is called exactly so.
// The others are not listed, and initiators reach them only by their exact names.
type volumeTargets struct {
	catalog block.Catalog
	prefix  string
	like    LUN
	log     *slog.Logger

	mu     sync.Mutex
	logged []string // spellings of several volumes that were logged
}

// volumeLUN is the LUN of a volume that is its own target.
const volumeLUN = 1

// fold converts a volume's name to the spelling in its target's name.
func fold(volume string) string {
	var b strings.Builder
	for _, r := range strings.ToLower(volume) {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', strings.ContainsRune(".-:", r):
			b.WriteRune(r)
		case r < utf8.RuneSelf:
			b.WriteByte('-')
		default:
			fmt.Fprintf(&b, "%x", r)
		}
	}
	return b.String()
}

// owner returns the volume to which a spelling belongs, of all those that fold to it. ok is false
// if it belongs to none of them.
func owner(spelling string, volumes []string) (volume string, ok bool) {
	if len(volumes) == 1 {
		return volumes[0], true
	}
	return spelling, slices.Contains(volumes, spelling)
}

// TargetName returns the iSCSI name that a volume's name folds to. Several volumes may share it.
func TargetName(volume string) string { return DefaultPrefix + fold(volume) }

// TargetNames returns the names under which the targets of volumes are listed, where each volume
// has one. It leaves out a volume whose spelling belongs to another, or whose name is too long.
func TargetNames(volumes []string) map[string]string {
	names, _ := spell(DefaultPrefix, volumes)
	return names
}

// spell returns the names of the volumes' targets, and the volumes that fold to the same spelling.
func spell(prefix string, volumes []string) (names map[string]string, clashes map[string][]string) {
	names, clashes = map[string]string{}, map[string][]string{}
	for _, v := range volumes {
		clashes[fold(v)] = append(clashes[fold(v)], v)
	}
	for spelling, same := range clashes {
		if v, ok := owner(spelling, same); ok && san.ValidName(prefix+spelling) {
			names[v] = prefix + spelling
		}
		if len(same) < 2 {
			delete(clashes, spelling)
		}
	}
	return names, clashes
}

// info describes the target of a volume. name is the one that is listed; empty: the target is not.
func (v *volumeTargets) info(volume, name string) TargetInfo {
	l := v.like
	l.Number, l.Volume = volumeLUN, volume
	t := TargetInfo{Name: v.prefix + volume, LUNs: []LUN{l}, Unlisted: name == ""}
	if name != t.Name {
		t.Spelling = name
	}
	return t
}

func (v *volumeTargets) volumes(ctx context.Context) (names []string, err error) {
	list, err := v.catalog.List(ctx)
	for _, x := range list {
		names = append(names, x.Name)
	}
	return names, err
}

// List implements Targets.
func (v *volumeTargets) List(ctx context.Context) ([]TargetInfo, error) {
	volumes, err := v.volumes(ctx)
	names, clashes := spell(v.prefix, volumes)
	v.logClashes(clashes)
	list := make([]TargetInfo, 0, len(volumes))
	for _, x := range volumes {
		list = append(list, v.info(x, names[x]))
	}
	return list, err
}

// logClashes warns once about each spelling that several volumes fold to.
func (v *volumeTargets) logClashes(clashes map[string][]string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for spelling, same := range clashes {
		if !slices.Contains(v.logged, spelling) {
			v.logged = append(v.logged, spelling)
			v.log.Warn("volumes map to the same iSCSI name, so only an exact match is listed; connect to the others by their "+
				"exact names, or clone them under other names",
				"target", v.prefix+spelling, "volumes", same)
		}
	}
}

// Lookup implements Targets. It takes the volume that is called exactly so, else one whose name
// folds to the same spelling, else a snapshot, which is written with a colon instead of the "@".
func (v *volumeTargets) Lookup(ctx context.Context, name string) (TargetInfo, error) {
	n := len(v.prefix)
	if len(name) <= n || !strings.EqualFold(name[:n], v.prefix) {
		return TargetInfo{}, block.ErrNotFound
	}
	name = name[n:]
	_, err := block.Lookup(ctx, v.catalog, name)
	switch {
	case err == nil && fold(name) == name:
		return v.info(name, v.prefix+name), nil
	case err != nil && !missing(err):
		return TargetInfo{}, err
	}
	exact := err == nil
	volumes, err := v.volumes(ctx)
	if err != nil {
		return TargetInfo{}, err
	}
	names, _ := spell(v.prefix, volumes)
	if exact {
		return v.info(name, names[name]), nil
	}
	for _, x := range volumes {
		if names[x] == v.prefix+fold(name) {
			return v.info(x, names[x]), nil
		}
	}
	return v.snapshot(ctx, name, volumes)
}

// snapshot finds a snapshot by VOLUME:NAME.
func (v *volumeTargets) snapshot(ctx context.Context, name string, volumes []string) (TargetInfo, error) {
	at := strings.LastIndexAny(name, "@:")
	if at <= 0 {
		return TargetInfo{}, block.ErrNotFound
	}
	names, _ := spell(v.prefix, volumes)
	volume, spelling := name[:at], v.prefix+fold(name[:at]) // the volume of a LUN is not listed
	if i := slices.IndexFunc(volumes, func(x string) bool { return names[x] == spelling }); i >= 0 {
		volume = volumes[i]
	} else if fold(volume) != volume {
		return TargetInfo{}, block.ErrNotFound
	}
	full := volume + "@" + name[at+1:]
	if _, err := block.Lookup(ctx, v.catalog, full); err != nil {
		return TargetInfo{}, err
	}
	t := v.info(full, spelling+":"+name[at+1:])
	t.Unlisted = true
	return t, nil
}
