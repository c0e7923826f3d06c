package descriptor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/google/uuid"
)

// GUID names a state: lower case, in braces.
type GUID string

const (
	// None is the parent of a state that has none.
	None GUID = "{00000000-0000-0000-0000-000000000000}"
	// Top is the state that is written to, whatever GUID the file has for it (see Resolve).
	Top GUID = "{5fbaabe3-6958-40ff-92a7-860e329aab41}"
)

var guid = regexp.MustCompile(`^\{[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\}$`)

// ParseGUID reads a GUID, with or without braces.
func ParseGUID(text string) (GUID, error) {
	id := strings.ToLower(strings.TrimSpace(text))
	if !strings.HasPrefix(id, "{") {
		id = "{" + id + "}"
	}
	if !guid.MatchString(id) {
		return "", invalid("%q is not a valid GUID", text)
	}
	return GUID(id), nil
}

// NewGUID returns a random GUID.
func NewGUID() GUID { return GUID("{" + uuid.NewString() + "}") }

// swap converts between the GUIDs of the file and those of States. If TopGUID names another GUID
// than Top, then Top is an ordinary GUID in the file, so the two trade places.
func (d *Descriptor) swap(id GUID) GUID {
	switch {
	case d.top == "":
		return id
	case id == d.top:
		return Top
	case id == Top:
		return d.top
	}
	return id
}

// Name returns the GUID that the file and users have for a state.
func (d *Descriptor) Name(id GUID) GUID { return d.swap(id) }

// Resolve returns the ID of the state that a user's GUID names. The predefined GUID names the top
// unless a snapshot has it.
func (d *Descriptor) Resolve(name GUID) GUID {
	if id := d.swap(name); name != Top || d.Find(id) != nil {
		return id
	}
	return Top
}

// Check tells whether the states form a tree, each with a file of its own.
func (d *Descriptor) Check() error {
	if len(d.States) > MaxStates {
		return invalid("a disk can have at most %d images", MaxStates)
	}
	files := map[string]bool{}
	for _, s := range d.States {
		for _, image := range d.Images(s) {
			if s.ID == None || files[image.File] || image.File == "" {
				return invalid("%s shares the file %q with another image", d.Name(s.ID), image.File)
			}
			files[image.File] = true
		}
	}
	if top := d.Find(Top); top == nil || top.Temporary != "" {
		return invalid("the top image is missing")
	}
	if len(d.Children(Top)) > 0 {
		return invalid("a snapshot depends on the top image")
	}
	for _, s := range d.States {
		if _, err := d.Chain(s.ID); err != nil {
			return err
		}
	}
	return nil
}

// Find returns a state, or nil.
func (d *Descriptor) Find(id GUID) *State {
	if i := d.index(id); i >= 0 {
		return &d.States[i]
	}
	return nil
}

func (d *Descriptor) index(id GUID) int {
	return slices.IndexFunc(d.States, func(s State) bool { return s.ID == id })
}

// Children returns the states that have this one as their parent.
func (d *Descriptor) Children(id GUID) (children []GUID) {
	for _, s := range d.States {
		if s.Parent == id {
			children = append(children, s.ID)
		}
	}
	return children
}

// maxDepth is how many images may lie above each other, as other software has it.
const maxDepth = 127

// Chain returns the states that a state is made of, the lowest one first.
func (d *Descriptor) Chain(id GUID) (chain []State, err error) {
	for id != None {
		s := d.Find(id)
		if s == nil {
			return nil, invalid("snapshot %s does not exist", id)
		}
		if len(chain) == maxDepth {
			return nil, invalid("the image chain is circular or more than %d images deep", maxDepth)
		}
		chain, id = append(chain, *s), s.Parent
	}
	slices.Reverse(chain)
	return chain, nil
}

// Rename gives a state another GUID.
func (d *Descriptor) Rename(from, to GUID) error {
	if d.index(from) < 0 || d.index(to) >= 0 {
		return invalid("cannot rename %s to %s", from, to)
	}
	for i := range d.States {
		s := &d.States[i]
		if s.ID == from {
			s.ID = to
		}
		if s.Parent == from {
			s.Parent = to
		}
	}
	return nil
}

// Remove removes a state. Its children get its parent.
func (d *Descriptor) Remove(id GUID) {
	i := d.index(id)
	if i < 0 {
		return
	}
	parent := d.States[i].Parent
	d.States = slices.Delete(slices.Clone(d.States), i, i+1)
	for i := range d.States {
		if d.States[i].Parent == id {
			d.States[i].Parent = parent
		}
	}
}

// Clone returns a copy.
func (d *Descriptor) Clone() *Descriptor {
	c := *d
	c.States = slices.Clone(d.States)
	return &c
}

func (s State) String() string { return fmt.Sprintf("%s (%s)", s.ID, s.File) }
