package action

import (
	"context"
	"crypto/sha256"
	"encoding/csv"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/backup/objects"
)

// Form is the form of an action, adapted to the state of the cluster.
type Form struct {
	Values  url.Values
	Fresh   bool   // it has not been submitted yet, so it gets defaults
	Address string // the IP address at which the user has reached this host

	Fields []Field
	Plan   string // what the user confirms by submitting the form
}

// Prepare sets the fields and the plan of a form, and the values that a fresh one lacks. After an
// error, the form is usable, but may lack choices.
func (l *Dialogs) Prepare(ctx context.Context, user string, a *Action, f *Form) (err error) {
	if f.Fields = slices.Clone(a.Fields); a.prepare != nil {
		client := admin.New(l.backend.Admin(user))
		defer client.Close()
		err = a.prepare(ctx, client, f)
	}
	for i, field := range f.Fields {
		if field.Kind != Selection {
			f.suggest(field.Name, field.Default)
		}
		// A browser would silently replace a value that is not among the choices.
		if value := f.Values.Get(field.Name); field.Kind == Choice && value != "" && !slices.Contains(field.Choices, value) {
			f.Fields[i].Choices = append(slices.Clip(field.Choices), value)
		}
	}
	return err
}

// suggest sets a value of a fresh form, unless the link to the form has set it.
func (f *Form) suggest(name, value string) {
	if f.Fresh && !f.Values.Has(name) {
		f.Values.Set(name, value)
	}
}

// suggestAll fills in the form with an object's present settings.
func (f *Form) suggestAll(values url.Values) {
	for name := range values {
		f.suggest(name, values.Get(name))
	}
}

// offer sets the choices of a field. Where the field has a choice for none, that comes first, and
// is not worth a field if it is the only one.
func (f *Form) offer(name string, choices []string) {
	i := slices.IndexFunc(f.Fields, func(field Field) bool { return field.Name == name })
	switch field := &f.Fields[i]; {
	case field.None == "":
		field.Choices, field.Optional = choices, false
	case len(choices) == 0 && f.Values.Get(name) == "":
		f.omit(name)
	default:
		field.Choices = append([]string{""}, choices...)
	}
}

func (f *Form) omit(name string) {
	f.Fields = slices.DeleteFunc(f.Fields, func(field Field) bool { return field.Name == name })
	f.Values.Del(name)
}

// prepared returns a hidden field that the action's prepare function fills in.
func prepared(name string) Field {
	return Field{Name: name, Kind: Given, Optional: true, Unlisted: true}
}

// checksum identifies what a form has shown, so that a change in the meantime is noticed.
func checksum(parts ...any) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%#v", parts)))
}

// formPage returns the address of the form with its values, except for secrets.
func (a *Action) formPage(values url.Values) string {
	kept := url.Values{}
	if values.Has("volume") {
		kept.Set("volume", values.Get("volume"))
	}
	for _, f := range a.Fields {
		if f.Kind == Selection {
			kept[f.Name] = values[f.Name]
		} else if f.Kind != Secret && f.applies(values) {
			kept.Set(f.Name, f.Shown(values.Get(f.Name)))
		}
	}
	return "/do/" + a.ID + "?" + kept.Encode()
}

func (f Field) applies(values url.Values) bool {
	name, value, _ := strings.Cut(f.When, "=")
	return f.When == "" || values.Get(name) == value
}

// Shown returns a value of the field as it may be displayed.
func (f Field) Shown(value string) string {
	if f.Location {
		return withoutCredentials(strings.TrimSpace(value))
	}
	return value
}

func withoutCredentials(location string) string {
	if strings.Contains(location, "://") {
		return objects.Location{URL: location}.String()
	}
	return strings.TrimPrefix(objects.Location{URL: "://" + location}.String(), "://")
}

// split returns the words of a list.
func (f Field) split(value string) []string {
	if f.Quoted {
		r := csv.NewReader(strings.NewReader(value))
		r.Comma, r.LazyQuotes = ' ', true
		if names, err := r.Read(); err == nil {
			return slices.DeleteFunc(names, func(name string) bool { return name == "" })
		}
	}
	return strings.Fields(value)
}

// quoted returns the value of a Quoted list.
func quoted(names ...string) string {
	names = slices.Clone(names)
	for i, name := range names {
		if strings.ContainsAny(name, ` "`) {
			names[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return strings.Join(names, " ")
}
