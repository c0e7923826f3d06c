package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/views"
	"pstorage/meta/config"
)

// Setting is a cluster parameter with a value.
type Setting struct {
	wording
	Value, Default string
	allowed        config.Allowed
}

// SettingGroup is the settings of one subject.
type SettingGroup struct {
	Title    string
	Settings []Setting
}

// Choice is one of the few values that a setting takes.
type Choice struct{ Value, Text string }

// NewSetting returns a parameter with a value. One of a later version has only its name.
func NewSetting(name, value string) Setting {
	s := Setting{wording{Name: name, Title: name}, value, config.All(nil)[name], config.AllowedValues(name)}
	for _, group := range settingGroups {
		if i := slices.IndexFunc(group.settings, func(w wording) bool { return w.Name == name }); i >= 0 {
			s.wording = group.settings[i]
		}
	}
	return s
}

// Settings groups the parameters that the leader reports and that match a search.
func Settings(values map[string]string, search Search) (groups []SettingGroup) {
	left := maps.Clone(values)
	add := func(title string, names []string) {
		var all []Setting
		for _, name := range names {
			if value, reported := left[name]; reported {
				all = append(all, NewSetting(name, value))
				delete(left, name)
			}
		}
		if all = Select(all, search, func(s Setting) []string { return []string{title, s.Name, s.Title, s.Explanation} }); len(all) > 0 {
			groups = append(groups, SettingGroup{title, all})
		}
	}
	for _, group := range settingGroups {
		add(group.title, views.Map(group.settings, func(w wording) string { return w.Name }))
	}
	add("Other", slices.Sorted(maps.Keys(left)))
	return groups
}

func (s Setting) isSwitch() bool { return s.allowed.Max == 1 || slices.Contains(s.allowed.Words, "on") }

// Text returns the value in words. An empty one stands for the default.
func (s Setting) Text() string { return s.format(cmp.Or(s.Value, s.Default)) }

// DefaultText returns the default in words.
func (s Setting) DefaultText() string { return s.format(s.Default) }

// Modified reports whether the value differs from the default.
func (s Setting) Modified() bool {
	return s.Value != s.Default && !(s.isSwitch() && s.Text() == s.DefaultText())
}

var timeUnits = map[string]string{"ms": "millisecond", "": "second", "s": "second", "sec": "second", "m": "minute", "min": "minute", "h": "hour", "d": "day"}

func (s Setting) format(value string) string {
	digits := strings.TrimRight(value, "abcdefghijklmnopqrstuvwxyz ")
	unit := timeUnits[strings.TrimSpace(value[len(digits):])]
	switch n, err := strconv.ParseUint(digits, 10, 64); {
	case err != nil:
		return cmp.Or(value, "not set")
	case s.isSwitch() && n == 0:
		return "off"
	case s.isSwitch():
		return "on"
	case n == 0 && s.zero != "":
		return s.zero
	case s.allowed.Period > 0 && unit != "":
		return Count(n, unit)
	case s.Unit == percent:
		return Number(n) + "%"
	case s.Unit == bytesPerSecond:
		return Speed(n)
	case s.Unit != "":
		noun, rest, _ := strings.Cut(s.Unit, " ")
		return strings.TrimSpace(Count(n, strings.TrimSuffix(noun, "s")) + " " + rest)
	}
	return value
}

// Choices returns the values of a setting that has few; nil for others.
func (s Setting) Choices() []Choice {
	words := s.allowed.Words
	if s.isSwitch() {
		words = []string{"1", "0"}
	}
	var all []Choice
	for _, word := range words {
		all = append(all, Choice{word, s.format(word)})
	}
	return all
}

// Allowed describes the values that the setting takes.
func (s Setting) Allowed() (text string) {
	switch a := s.allowed; {
	case s.Choices() != nil:
		return strings.Join(views.Map(s.Choices(), func(c Choice) string { return c.Text }), ", ")
	case a.Period > 0:
		text = fmt.Sprintf("a duration such as 30s, 5min or 2h, up to %.0fd", a.Period.Hours()/24)
	case s.Unit == bytesPerSecond:
		text = "bytes per second, such as 104857600 for 100 MiB/s"
	case a.Max > 0:
		text = Number(a.Min) + " to " + s.format(strconv.Itoa(a.Max))
	case s.Unit == cidr:
		text = "CIDR notation, such as 192.0.2.0/24"
	}
	if s.zero != "" {
		text += "; 0 means " + s.zero
	}
	return text
}
