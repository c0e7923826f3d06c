package action

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/admin/views"
)

// task is what an action works with: its form, its client and its dialog.
type task struct {
	Order
	dialog *Dialog
	admin  *admin.Client
}

// text returns the value of a field; empty if the action has no such field.
func (t *task) text(name string) string {
	for _, f := range t.Action.Fields {
		if f.Name == name {
			return f.value(t.Values)
		}
	}
	return ""
}

// list returns the words of a field.
func (t *task) list(name string) []string {
	i := slices.IndexFunc(t.Action.Fields, func(f Field) bool { return f.Name == name })
	return t.Action.Fields[i].split(t.text(name))
}

// number parses a field. An empty one is 0.
func (t *task) number(name string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(cmp.Or(t.text(name), "0"), 10, bits)
	if err != nil {
		return 0, admin.Errorf(admin.Invalid, "%s %q must be a number from 0 to %d", name, t.text(name), ^uint64(0)>>(64-bits))
	}
	return n, nil
}

// size parses the field "size".
func (t *task) size() (uint64, error) {
	n, err := size.Parse(t.text("size"))
	if err != nil {
		return 0, &admin.Error{Code: admin.Invalid, Err: err}
	}
	return n, nil
}

// attributes returns those of the placement fields that are filled in.
func (t *task) attributes() attr.Values {
	values := attr.Values{}
	for _, a := range attr.Table {
		if text := t.text(a.Name); text != "" {
			values[a.Name] = text
		}
	}
	return values
}

var errNotConfirmed = admin.Errorf(admin.Refused, "not confirmed; no changes were made")

// prompt is a question that an action composes from plans.
type prompt string

func (p prompt) Question() string { return string(p) }

// confirm asks a plan's question, if it has one. It fails unless the answer is yes, or with err,
// the error of the planning.
func (t *task) confirm(ctx context.Context, plan interface{ Question() string }, err error) error {
	if err != nil {
		return err
	}
	if question := plan.Question(); question != "" && !t.dialog.ask(ctx, question) {
		return errNotConfirmed
	}
	return nil
}

// progress replaces what the dialog's page says while it runs.
func (t *task) progress(format string, args ...any) {
	t.dialog.change(func(s *State) { s.Progress = t.dialog.reword(views.Printable(fmt.Sprintf(format, args...))) })
}

// say adds a line to the dialog's output.
func (t *task) say(format string, args ...any) {
	t.dialog.log(views.Printable(fmt.Sprintf(format, args...)))
}

// handOver ends an action whose work continues as a task of the cluster, unless that has not been
// started because of err.
func (t *task) handOver(id string, err error) error {
	if err == nil {
		t.dialog.change(func(s *State) { s.Task = id })
	}
	return t.result(err, "started task %s", id)
}

// result returns err. If that is nil, it says what was done.
func (t *task) result(err error, format string, args ...any) error {
	if err == nil {
		t.say(format, args...)
	}
	return err
}
