package attr

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/meta/metapb"
)

// Values are attributes by name, written as set-attr takes them: {"replicas": "3:2"}. An attribute
// that is missing or empty is inherited, or stays as it is.
type Values map[string]string

// Inherit is the value that removes an own attribute from an existing volume or directory.
const Inherit = "inherit"

// Split separates the attributes that are set from the names of those that are to be inherited.
func (v Values) Split() (set Values, inherit []string) {
	set = Values{}
	maps.Copy(set, v)
	for _, a := range Table {
		if v[a.Name] == Inherit {
			delete(set, a.Name)
			inherit = append(inherit, a.Name)
		}
	}
	return set, inherit
}

// Find returns the attribute with a name.
func Find(name string) (Attribute, error) {
	var names []string
	for _, a := range Table {
		if a.Name == name {
			return a, nil
		}
		names = append(names, a.Name)
	}
	last := len(names) - 1
	return Attribute{}, fmt.Errorf("unknown attribute %q: the attributes are %s and %s", name, strings.Join(names[:last], ", "), names[last])
}

// Parse parses and validates NAME=VALUE arguments. A value can be Inherit.
func Parse(pairs []string) (Values, error) {
	values := Values{}
	for _, pair := range pairs {
		name, text, ok := strings.Cut(strings.TrimPrefix(pair, "/"), "=")
		if !ok {
			return nil, fmt.Errorf("invalid attribute %q: use NAME=VALUE (for example, replicas=3:2)", pair)
		}
		a, err := Find(name)
		if err == nil && text != Inherit {
			err = a.parse(text, &metapb.Attributes{})
		}
		if err != nil {
			return nil, err
		}
		values[name] = text
	}
	return values, nil
}

// Proto validates the values, and converts them for the metadata servers.
func (v Values) Proto() (*metapb.Attributes, error) {
	for _, name := range slices.Sorted(maps.Keys(v)) {
		if _, err := Find(name); err != nil {
			return nil, err
		}
	}
	out := &metapb.Attributes{}
	for _, a := range Table {
		if text := v[a.Name]; text != "" {
			if err := a.parse(text, out); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// Changeable returns the values without those that are fixed once a volume exists.
func (v Values) Changeable() Values {
	out := maps.Clone(v)
	for _, a := range Table {
		if a.Fixed {
			delete(out, a.Name)
		}
	}
	return out
}

// NewView converts attributes to their view.
func NewView(from *metapb.Attributes) (view View) {
	for _, a := range Table {
		a.view(from, &view)
	}
	return view
}

// ValuesOf returns the attributes that are set. It is the inverse of Values.Proto.
func ValuesOf(from *metapb.Attributes) Values {
	values, view := Values{}, NewView(from)
	for _, a := range Table {
		if text := a.text(view); text != "" {
			values[a.Name] = text
		}
	}
	return values
}

// Pairs returns the attributes that are set, as NAME=VALUE.
func (v View) Pairs() (pairs []string) {
	for _, a := range Table {
		if text := a.text(v); text != "" {
			pairs = append(pairs, a.Name+"="+text)
		}
	}
	return pairs
}

// Conflict reports whether an attribute is set in both, to different values.
func Conflict(x, y *metapb.Attributes) bool {
	first, second := NewView(x), NewView(y)
	return slices.ContainsFunc(Table, func(a Attribute) bool {
		return a.text(first) != "" && a.text(second) != "" && a.text(first) != a.text(second)
	})
}
