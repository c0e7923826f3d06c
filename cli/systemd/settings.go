package systemd

import (
	"regexp"
	"slices"
	"strings"
)

// Settings is the text of daemons.env: lines NAME=VALUE, and comments. Changes keep all other
// lines.
type Settings string

// find returns where the value of a variable begins and ends. As for systemd, the last line counts.
func (s Settings) find(name string) (from, to int, found bool) {
	lines := regexp.MustCompile(`(?m)^[ \t]*`+regexp.QuoteMeta(name)+`=(.*)$`).FindAllStringSubmatchIndex(string(s), -1)
	if lines == nil {
		return 0, 0, false
	}
	last := lines[len(lines)-1]
	return last[2], last[3], true
}

// Get returns the value of a variable without its quotes, or "".
func (s Settings) Get(name string) string {
	from, to, _ := s.find(name)
	return strings.Trim(string(s[from:to]), " \t\r\"'")
}

// Set returns the settings with another value of a variable.
func (s Settings) Set(name, value string) Settings {
	if from, to, found := s.find(name); found {
		return s[:from] + Settings(value) + s[to:]
	}
	if s != "" && !strings.HasSuffix(string(s), "\n") {
		s += "\n"
	}
	return s + Settings(name+"="+value+"\n")
}

// Add returns the settings with an option at the beginning of a variable's value, unless the value
// has it already. The rest of the value keeps its quotes and continuation lines.
func (s Settings) Add(name, option string) Settings {
	if slices.Contains(strings.Fields(s.Get(name)), option) {
		return s
	}
	from, to, _ := s.find(name)
	value := strings.TrimSpace(string(s[from:to]))
	rest := strings.TrimLeft(value, `"'`)
	return s.Set(name, strings.TrimSpace(value[:len(value)-len(rest)]+option+" "+rest))
}
