package descriptor

import (
	"bytes"
	"regexp"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

var (
	// declaration matches an XML declaration that names an encoding.
	declaration = regexp.MustCompile(`^(\s*<\?xml\s[^>]*?encoding\s*=\s*["'])([^"']*)`)
	punctuation = regexp.MustCompile(`[^a-z0-9]`)
)

// toUTF8 converts a descriptor to UTF-8, and makes its declaration say so. A byte order mark takes
// precedence over the declaration (XML 1.0, appendix F).
func toUTF8(b []byte) ([]byte, error) {
	charset, err := charsetOf(b)
	if err != nil {
		return nil, err
	}
	if charset != nil {
		if b, err = charset.NewDecoder().Bytes(b); err != nil {
			return nil, invalid("%v", err)
		}
	}
	return declaration.ReplaceAll(b, []byte("${1}UTF-8")), nil
}

// charsetOf returns the encoding of a descriptor, or nil if it needs no conversion.
func charsetOf(b []byte) (encoding.Encoding, error) {
	begins := func(prefix string) bool { return bytes.HasPrefix(b, []byte(prefix)) }
	switch {
	case begins("\xef\xbb\xbf"):
		return unicode.UTF8BOM, nil
	case begins("\xff\xfe"), begins("<\x00"):
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), nil
	case begins("\xfe\xff"), begins("\x00<"):
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM), nil
	}
	declared := declaration.FindSubmatch(b)
	if declared == nil {
		return nil, nil
	}
	name := normalize(string(declared[2]))
	switch name {
	case "utf8", "usascii", "ascii", "utf16": // real UTF-16 would not have matched
		return nil, nil
	case "latin1":
		return charmap.ISO8859_1, nil
	}
	for _, e := range charmap.All {
		if c, ok := e.(*charmap.Charmap); ok && normalize(c.String()) == name {
			return c, nil
		}
	}
	return nil, invalid("the encoding %.40q is not supported; convert the file to UTF-8", declared[2])
}

func normalize(charset string) string {
	return punctuation.ReplaceAllString(strings.ToLower(charset), "")
}
