package host

import (
	"strings"

	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
)

// MoveService gives a listed server another directory. After a crash, exactly one of the two
// directories is listed.
func MoveService(l discovery.Layout, s Service, to string) error {
	return withServices(l, func(path string) error {
		text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
		if err != nil {
			return err
		}
		var kept strings.Builder
		for line := range strings.Lines(text) {
			line = strings.TrimRight(line, "\r\n")
			if other, ok := parseService(line); !ok || other.Dir != s.Dir {
				kept.WriteString(line + "\n")
			}
		}
		s.Dir = to
		return replaceFile(path, kept.String()+s.line()+"\n")
	})
}
