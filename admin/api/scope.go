package api

import (
	"path"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/meta/fsm"
	"pstorage/ploop/descriptor"
)

// scope is the directory to which a token is confined, without a leading slash. It is empty for a
// token that is not confined.
//
// Comparing names is sufficient, because the metadata servers resolve neither ".." nor links, and
// a directory inherits nothing from an earlier one of the same name (meta/fsm/directories.go).
type scope string

func (s scope) confined() bool { return s != "" }

// contains reports whether a clean name is the scope's directory or lies below it.
func (s scope) contains(name string) bool { return name == string(s) || s.holds(name) }

// holds is contains for a volume. One that has taken the name of the scope's directory is outside.
func (s scope) holds(name string) bool {
	return !s.confined() || strings.HasPrefix(name, string(s)+"/")
}

// filter returns the clean names that the scope contains.
func (s scope) filter(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !s.contains(name) })
}

// name cleans the name of a volume or directory, and checks that the scope contains it. The result
// does not depend on what exists.
func (s scope) name(given string) (string, error) {
	name := strings.TrimPrefix(given, "/")
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part == "." || part == ".." || len(name) > fsm.MaxPath {
			return "", problem(admin.Invalid, `invalid name %.100q: it must have at most %d bytes, and no part of it can be empty, "." or ".."`, given, fsm.MaxPath)
		}
	}
	if !s.contains(name) {
		return "", s.outside(name)
	}
	return name, nil
}

func (s scope) outside(name string) error {
	return problem(forbidden, "%q is outside the directory %q, to which the token is confined", name, s)
}

// newName is name for an object that is created or renamed.
func (s scope) newName(given string) (string, error) {
	name, err := s.name(given)
	if err != nil {
		return "", err
	}
	switch base := path.Base(name); {
	case strings.Contains(base, "@") || base != strings.TrimSpace(base):
		return "", problem(admin.Invalid, "invalid name %q: a name cannot contain @, or begin or end with a space", given)
	case s.confined() && base == descriptor.Name: // front ends would open the images that its content names
		return "", problem(forbidden, "a confined token cannot create ploop disks")
	}
	return name, s.checkBelow(name)
}

// newVolumeName is newName for a volume. Requests try a UUID before a name, so a name of that form
// could address another volume.
func (s scope) newVolumeName(given string) (string, error) {
	name, err := s.newName(given)
	if err == nil && isUUID(name) {
		return "", problem(admin.Invalid, "invalid name %q: a name in the root directory cannot be a UUID; add a prefix, or use a directory", given)
	}
	return name, err
}

// checkBelow refuses changes of the scope's own directory, whose quota and attributes limit the
// token.
func (s scope) checkBelow(name string) error {
	if name == string(s) {
		return problem(forbidden, "a confined token cannot change its own directory")
	}
	return nil
}

// directory is name for an optional directory. The default is the whole scope.
func (s scope) directory(given string) (string, error) {
	switch {
	case given == "/" && s.confined():
		return "", s.outside(given)
	case given == "" || given == "/":
		return string(s), nil
	}
	return s.name(given)
}

func isUUID(text string) bool {
	_, ok := fsm.ParseSnapshotID(text)
	return ok
}
