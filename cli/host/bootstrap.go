package host

import (
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/smallfile"
	"pstorage/meta"
	"pstorage/meta/discovery"
)

// ReaddressBootstrap replaces old addresses in this machine's bs.list of the cluster, and adds new
// ones that are missing. All other entries stay.
func ReaddressBootstrap(env *cmdutil.Env, moved []meta.Relocation) error {
	path := env.Layout().BootstrapList()
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, readdressLine(strings.TrimRight(line, "\n"), moved))
	}
	if len(lines) > 0 {
		if err := replaceFile(path, strings.Join(lines, "\n")+"\n"); err != nil {
			return err
		}
	}
	now := views.Map(moved, func(m meta.Relocation) string { return m.To })
	slices.Sort(now)
	return errors.Join(ListBootstrap(env, now), discovery.Forget(env.Layout()))
}

// readdressLine replaces the addresses in one line, which may have a comment.
func readdressLine(line string, moved []meta.Relocation) string {
	entries, comment, commented := strings.Cut(line, "#")
	entries = listEntry.ReplaceAllStringFunc(entries, func(entry string) string {
		for _, m := range moved {
			if sameServer(entry, m.From) {
				return m.To
			}
		}
		return entry
	})
	if commented {
		return entries + "#" + comment
	}
	return entries
}

// listEntry matches an entry of bs.list.
var listEntry = regexp.MustCompile(`[^\s,;]+`)

// ListBootstrap adds addresses to bs.list, if they are not in it yet.
func ListBootstrap(env *cmdutil.Env, addresses []string) error {
	path := env.Layout().BootstrapList()
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	known := discovery.Entries(text)
	for _, address := range addresses {
		if slices.ContainsFunc(known, func(entry string) bool { return sameServer(entry, address) }) {
			continue
		}
		known = append(known, address)
		if err := AppendLine(path, address); err != nil {
			return err
		}
	}
	return nil
}

// sameServer reports whether two addresses of metadata servers are equal, also if one of them
// leaves out the default port.
func sameServer(a, b string) bool {
	first, firstErr := discovery.ClientAddress(a)
	second, secondErr := discovery.ClientAddress(b)
	return a == b || firstErr == nil && secondErr == nil && first == second
}
