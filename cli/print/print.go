// Package print formats the output of the commands: tables and lines in the style of other storage
// tools, or JSON.
//
// The text is made from the structs of admin/views alone. Golden files under testdata hold it.
package print

import (
	"encoding/json"
	"io"
	"reflect"
)

// JSON writes a view for programs. An empty list is written as a list, not as null.
func JSON(w io.Writer, view any) error {
	if list := reflect.ValueOf(view); list.Kind() == reflect.Slice && list.IsNil() {
		view = []struct{}{}
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(view)
}
