package print

import (
	"fmt"
	"io"
	"reflect"
	"sync"
	"unicode/utf8"

	"pstorage/admin/views"
)

// Escaped returns a writer that writes control characters other than newline and tab as \uXXXX,
// and invalid UTF-8 as U+FFFD. JSON keeps its meaning. It may be used from any goroutine.
func Escaped(w io.Writer) io.Writer { return &escaper{w: Unescaped(w)} }

// Unescaped undoes Escaped, for binary data and the program's own escape sequences.
func Unescaped(w io.Writer) io.Writer {
	if e, ok := w.(*escaper); ok {
		return e.w
	}
	return w
}

type escaper struct {
	w       io.Writer
	mu      sync.Mutex
	partial []byte // the beginning of a character that the next write completes
}

// Write implements io.Writer.
func (e *escaper) Write(p []byte) (int, error) {
	if _, err := e.w.Write(e.escape(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (e *escaper) escape(p []byte) []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	rest, out := append(e.partial, p...), make([]byte, 0, len(p))
	for utf8.FullRune(rest) {
		r, size := utf8.DecodeRune(rest)
		if rest = rest[size:]; views.IsControl(r) && r != '\n' && r != '\t' {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	e.partial = append([]byte(nil), rest...)
	return out
}

// OneLine returns a copy of a view whose strings have spaces in place of control characters, so
// that a newline in a description cannot forge a line. It follows exported fields, slices,
// pointers and interfaces.
func OneLine[T any](view T) T {
	flatten(reflect.ValueOf(&view).Elem())
	return view
}

// flatten changes v in place, after copying whatever v shares with the original.
func flatten(v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet() || v.IsZero():
	case kind == reflect.String:
		v.SetString(views.Printable(v.String()))
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			flatten(field)
		}
	case kind == reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		for i := range v.Len() {
			flatten(v.Index(i))
		}
	case kind == reflect.Pointer, kind == reflect.Interface:
		copied := reflect.New(v.Elem().Type())
		copied.Elem().Set(v.Elem())
		flatten(copied.Elem())
		if kind == reflect.Interface {
			copied = copied.Elem()
		}
		v.Set(copied)
	}
}
