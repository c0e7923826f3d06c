package descriptor

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"slices"
	"strings"
)

// maxNesting is the deepest nesting of elements that is read.
const maxNesting = 32

// element is an XML element with everything in it, so that a rewrite keeps what this package does
// not know. A nil element is empty. The document itself is an element without a name.
type element struct {
	xml.StartElement
	content []any // *element, or a token of encoding/xml
}

// parseXML reads a document in UTF-8. Namespace prefixes stay as they are written.
func parseXML(b []byte) (*element, error) {
	decoder := xml.NewDecoder(bytes.NewReader(b))
	open := []*element{{}}
	for {
		token, err := decoder.RawToken()
		if err == io.EOF && len(open) == 1 {
			return open[0], nil
		}
		last := open[len(open)-1]
		if err == io.EOF {
			return nil, invalid("unexpected end of file in <%s>", last.Name.Local)
		}
		if err != nil {
			return nil, invalid("%v", err)
		}
		switch t := xml.CopyToken(token).(type) {
		case xml.StartElement:
			if len(open) > maxNesting {
				return nil, invalid("elements are nested more than %d levels deep", maxNesting)
			}
			e := &element{StartElement: t}
			last.content, open = append(last.content, e), append(open, e)
		case xml.EndElement:
			if t.Name != last.Name {
				return nil, invalid("unexpected </%s>", t.Name.Local)
			}
			if open = open[:len(open)-1]; len(open) == 1 {
				return open[0], nil // what follows the root element is no part of the descriptor
			}
		default:
			last.content = append(last.content, t)
		}
	}
}

func newElement(name string) *element {
	return &element{Name: xml.Name{Local: name}}
}

// children returns the child elements that have a name, or all if the name is empty.
func (e *element) children(name string) (all []*element) {
	if e == nil {
		return nil
	}
	for _, c := range e.content {
		if child, ok := c.(*element); ok && (name == "" || child.Name.Local == name) {
			all = append(all, child)
		}
	}
	return all
}

// child returns the first child element that has a name, or nil.
func (e *element) child(name string) *element {
	if all := e.children(name); len(all) > 0 {
		return all[0]
	}
	return nil
}

// text returns the text of a child element, without surrounding white space.
func (e *element) text(name string) string { return e.child(name).ownText() }

func (e *element) ownText() string {
	if e == nil {
		return ""
	}
	var b strings.Builder
	for _, c := range e.content {
		if text, ok := c.(xml.CharData); ok {
			b.Write(text)
		}
	}
	return strings.TrimSpace(b.String())
}

// ensure returns a child element, which it appends if there is none.
func (e *element) ensure(name string) *element {
	child := e.child(name)
	if child == nil {
		child = newElement(name)
		e.content = append(e.content, child)
	}
	return child
}

// set sets the text of a child element.
func (e *element) set(name string, value any) {
	if child, text := e.ensure(name), fmt.Sprint(value); child.ownText() != text {
		child.content = []any{xml.CharData(text)}
	}
}

// replace puts other elements where the children that have a name are, or at the end.
func (e *element) replace(name string, with ...*element) {
	var content []any
	for _, c := range e.content {
		if child, ok := c.(*element); !ok || child.Name.Local != name {
			content = append(content, c)
		} else if len(with) > 0 {
			content, with = append(content, with[0]), with[1:]
		}
	}
	for _, child := range with {
		content = append(content, child)
	}
	e.content = content
}

// isBlock reports whether white space between the children is only indentation.
func (e *element) isBlock() bool {
	return e.ownText() == "" && slices.ContainsFunc(e.content, func(c any) bool { _, ok := c.(*element); return ok })
}

// encode returns the text of a document.
func (e *element) encode() []byte {
	var b bytes.Buffer
	for _, c := range e.content {
		if _, text := c.(xml.CharData); !text {
			write(&b, c, "\n")
			b.WriteByte('\n')
		}
	}
	return b.Bytes()
}

// write writes an element or a token. newline begins a line at its depth; it is empty within text.
func write(b *bytes.Buffer, content any, newline string) {
	switch c := content.(type) {
	case *element:
		c.write(b, newline)
	case xml.CharData:
		b.WriteString(textEscaper.Replace(string(c)))
	case xml.Comment:
		fmt.Fprintf(b, "<!--%s-->", c)
	case xml.ProcInst:
		fmt.Fprintf(b, "<?%s %s?>", c.Target, c.Inst)
	case xml.Directive:
		fmt.Fprintf(b, "<!%s>", c)
	}
}

// textEscaper leaves line breaks alone, unlike xml.EscapeText.
var textEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "\r", "&#xD;")

func (e *element) write(b *bytes.Buffer, newline string) {
	b.WriteString("<" + qualified(e.Name))
	for _, a := range e.Attr {
		b.WriteString(" " + qualified(a.Name) + `="`)
		_ = xml.EscapeText(b, []byte(a.Value)) // a buffer does not fail
		b.WriteByte('"')
	}
	b.WriteByte('>')
	indent := newline + "  "
	if newline == "" || !e.isBlock() {
		newline, indent = "", ""
	}
	for _, c := range e.content {
		if _, text := c.(xml.CharData); !text || indent == "" {
			b.WriteString(indent)
			write(b, c, indent)
		}
	}
	b.WriteString(newline + "</" + qualified(e.Name) + ">")
}

func qualified(n xml.Name) string {
	if n.Space == "" {
		return n.Local
	}
	return n.Space + ":" + n.Local
}
