// Package action has what the web console can do. Each action is a form and a function that calls
// package admin, and a dialog is one run of an action for a user.
//
// # DESIGN
//
// The checks, questions and error messages are those of package admin, which the commands call too.
// Each form also fills in the equivalent command line, which the console shows and never runs.
//
// A dialog does what the command would do in a terminal: it asks, prints messages, and delivers a
// report or a download. It does no background work. An action that moves data or resources starts a
// task of the cluster, and ends at once.
//
// Invariants:
//   - What a user types is one argument of that line, and never a flag (Action.Args).
//   - No field becomes the name of a file on the server, except for the directory of a backup
//     repository. That must be empty or hold a repository.
//   - Passwords appear neither in the line nor in a dialog's state.
//
// Goroutines: one for each dialog. Dialogs.mu guards the list and Dialog.mu one dialog; nothing
// blocks under them, and neither is taken under the other.
package action

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/internal/nqn"
	"pstorage/internal/nvmeterms"
	"pstorage/internal/shell"
)

// Kind says how a field is entered.
type Kind string

// Kinds of fields.
const (
	Text   Kind = ""
	Number Kind = "number"
	Check  Kind = "checkbox"
	Choice Kind = "choice"
	Secret Kind = "password"
	Given  Kind = "hidden" // by the page that has led to the form
	// Selection is a list of volumes that a page has given. The command runs once for each.
	Selection Kind = "selection"
)

// Field is an entry of a form.
type Field struct {
	Name, Label, Hint string
	Kind              Kind
	// Flag says how the value is passed: "-s" after that flag, "daily=" as an argument that begins
	// so, "" as an argument. It may have {NAME} for the value of another field.
	Flag             string
	Example, Default string
	Choices          []string
	None             string // what the empty choice is called
	// When is NAME=VALUE if the field applies only while another one has that value.
	When     string
	Optional bool
	More     bool // few need it: it is folded away
	List     bool // each space-separated word is passed separately
	Quoted   bool // a word of the list may have spaces if it is in double quotes
	Location bool // a URL, into which a user may write credentials by mistake
	Clears   bool // an empty value is passed too, since it clears a setting
	Unlisted bool // it is not an argument itself
}

// Action is something that an administrator can do.
type Action struct {
	ID string
	// Title and Next, the page to go to afterwards, have {NAME} for the value of a field.
	Title, Next   string
	About, Button string
	Words         []string // the beginning of the command line
	Fields        []Field
	Otherwise     string // the last argument if no optional field is filled in
	Destroys      bool
	Report        bool   // its result is a table
	Download      string // the name of the file that its result is sent as
	// Script returns commands that have to be run on another machine. Such an action has neither
	// Words nor run.
	Script func(Site, url.Values) string

	// commands returns the arguments of each command, if the action stands for several.
	commands func(*Action, url.Values) [][]string
	// prepare adapts the form to the state of the cluster, which it must not change.
	prepare func(context.Context, *admin.Client, *Form) error
	run     func(context.Context, *task) error
}

// Site is how commands reach the cluster.
type Site struct {
	Flags   []string // that every command needs on the console's machine
	Cluster string
	Invite  Inviter
	Closed  bool // machines have to join
}

// Find returns the action with an ID, nil if there is none.
func Find(id string) *Action {
	if i := slices.IndexFunc(catalog, func(a *Action) bool { return a.ID == id }); i >= 0 {
		return catalog[i]
	}
	return nil
}

// All returns all actions.
func All() []*Action { return slices.Clone(catalog) }

// value returns what was entered. Names that a page has given may have spaces around them.
func (f Field) value(values url.Values) string {
	if !f.applies(values) {
		return ""
	}
	if f.Kind == Given || f.Kind == Secret || f.Kind == Selection {
		return values.Get(f.Name)
	}
	return strings.TrimSpace(values.Get(f.Name))
}

// Check fails if a field is empty that must not be. Many operations take a missing name for this
// host, or for everything.
func (a *Action) Check(values url.Values) error {
	for _, f := range a.Fields {
		if n := len(values[f.Name]); f.Kind == Selection && (n == 0 || n > MaxSelection) {
			return fmt.Errorf("select between 1 and %d volumes", MaxSelection)
		}
		if !f.Optional && f.applies(values) && f.value(values) == "" {
			return fmt.Errorf("%s is required", cmp.Or(f.Label, f.Name))
		}
		if value := f.value(values); f.Location && withoutCredentials(value) != value {
			return fmt.Errorf("%s must not contain credentials, because all users can see it", f.Label)
		}
	}
	return nil
}

// arguments returns the values that the field adds to the command line.
func (f Field) arguments(values url.Values) []string {
	switch value := f.Shown(f.value(values)); {
	case f.Kind == Secret || f.Unlisted || !f.applies(values) || value == "" && f.Optional && !f.Clears:
		return nil
	case value == "" && !f.Optional:
		return []string{strings.ToUpper(f.Name)}
	case value != "" && f.List:
		return f.split(value)
	default:
		return []string{value}
	}
}

// Args returns the arguments of the command. A value that is missing appears as its field's name
// in capitals.
func (a *Action) Args(values url.Values) []string {
	var flags, plain []string
	chosen := false
	for _, f := range a.Fields {
		flag := fill(f.Flag, values, strings.TrimSpace)
		for _, value := range f.arguments(values) {
			chosen = chosen || f.Optional
			switch {
			case f.Kind == Check:
				flags = append(flags, flag)
			case strings.HasPrefix(f.Flag, "-") && strings.HasPrefix(value, "-"):
				flags = append(flags, flag+"="+value)
			case strings.HasPrefix(f.Flag, "-"):
				flags = append(flags, flag, value)
			default:
				plain = append(plain, flag+value)
			}
		}
	}
	if !chosen && a.Otherwise != "" {
		plain = append(plain, a.Otherwise)
	}
	if slices.ContainsFunc(plain, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		return slices.Concat(a.Words, flags, []string{"--"}, plain)
	}
	return slices.Concat(a.Words, plain, flags)
}

// Commands returns the arguments of each command that the action stands for.
func (a *Action) Commands(values url.Values) [][]string {
	all := [][]string{a.Args(values)}
	if a.commands != nil {
		all = a.commands(a, values)
	}
	for _, args := range all {
		if (nqn.Is(values.Get(target.Name)) || protocol.value(values) == overNVMe) && len(args) > 1 && args[0] == "iscsi" {
			args[0], args[1] = "nvme", strings.Replace(args[1], "lun-", "ns-", 1)
		}
	}
	return all
}

// Line returns what has to be typed in a shell to do the same.
func (a *Action) Line(site Site, values url.Values) string {
	if a.Script != nil {
		return a.Script(site, values)
	}
	if a.isBulk() && len(values[selection.Name]) > 1 {
		return a.bulkLines(site, values)
	}
	var lines []string
	for _, args := range a.Commands(values) {
		lines = append(lines, Shell(slices.Concat([]string{"pstorage"}, site.Flags, args)...))
	}
	line := strings.Join(lines, "\n")
	if a.Download != "" {
		line += " > " + Shell(a.FileName(values))
	}
	return line
}

var placeholder = regexp.MustCompile(`\{\w+\}`)

func fill(pattern string, values url.Values, escape func(string) string) string {
	return placeholder.ReplaceAllStringFunc(pattern, func(name string) string { return escape(values.Get(name[1 : len(name)-1])) })
}

// Heading returns the title with the values in it.
func (a *Action) Heading(values url.Values) string {
	return fill(nvmeterms.For(values.Get(target.Name), a.Title), values, strings.TrimSpace)
}

// Describe returns the action and the fields of its form in the terms of the target's protocol.
func (a *Action) Describe(values url.Values, fields []Field) (*Action, []Field) {
	name, described := values.Get(target.Name), *a
	described.About, described.Button = nvmeterms.For(name, a.About), nvmeterms.For(name, a.Button)
	fields = slices.Clone(fields)
	for i := range fields {
		f := &fields[i]
		f.Label, f.Hint = nvmeterms.Label(name, f.Label), nvmeterms.For(name, f.Hint)
		if nqn.Is(name) && strings.HasPrefix(f.Example, "iqn.") {
			f.Example = "nqn.2027-01.com.example:host1"
		}
	}
	return &described, fields
}

// NextPage returns the page that shows the result.
func (a *Action) NextPage(values url.Values) string {
	entered := url.Values{"volume": values["volume"]}
	for _, f := range a.Fields {
		entered.Set(f.Name, f.value(values))
	}
	return fill(a.Next, entered, url.QueryEscape)
}

var unusual = regexp.MustCompile(`[^\w.-]+`)

// FileName returns the name of the download.
func (a *Action) FileName(values url.Values) string {
	return fill(a.Download, values, func(text string) string { return unusual.ReplaceAllString(text, "-") })
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// Shell returns a line that a POSIX shell splits into exactly these words.
func Shell(words ...string) string {
	quoted := slices.Clone(words)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			quoted[i] = shell.Quote(word)
		}
	}
	return strings.Join(quoted, " ")
}
