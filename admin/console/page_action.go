package console

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/console/action"
	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// quickDialogTimeout is how long a request waits for its dialog. Longer work gets a page with its
// progress.
const quickDialogTimeout = 1500 * time.Millisecond

// prepareTimeout is how long a form waits for its choices and its plan, which take several calls.
const prepareTimeout = 10 * time.Second

type formData struct {
	*action.Action
	Fields, More []entry
	Volume       string // whose page has led here
	Line, Back   string
	Problem      string
	IsSequence   bool     // Line has the commands of several steps
	Plan         string   // what submitting the form confirms
	Hosts        []string // that can take a resource
}

// entry is a field with its value.
type entry struct {
	action.Field
	Value  string
	Values []string // of a selection
}

// site returns how commands reach the cluster now.
func (p *page) site() action.Site {
	site := p.Site
	if s := p.Picture.Status; s != nil && s.Protection != nil {
		site.Closed = s.Protection.AuthRequired
	}
	return site
}

// action returns the one that the request names. If there is none, it answers and returns nil.
func (p *page) action() *action.Action {
	a := action.Find(p.request.PathValue("id"))
	if a == nil {
		p.missing("This action does not exist.")
	}
	return a
}

// resolved returns the values of a form, in which an NQN as the target now means a subsystem.
func (p *page) resolved(values url.Values) url.Values {
	if values.Has("target") {
		values.Set("target", p.Picture.preferISCSI(values.Get("target")))
	}
	return values
}

func (c *Console) form(p *page) {
	a := p.action()
	if a == nil {
		return
	}
	c.showForm(p, http.StatusOK, a, p.resolved(p.Query), "")
}

// prepare adapts a form to the cluster. If that fails, the form can still be submitted.
func (c *Console) prepare(p *page, a *action.Action, values url.Values) (_ *action.Form, problem string) {
	form := &action.Form{Values: values, Fresh: p.request.Method != http.MethodPost}
	if local, ok := p.request.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		form.Address = local.IP.String()
	}
	ctx, cancel := context.WithTimeout(p.request.Context(), prepareTimeout)
	defer cancel()
	if p.Picture.Trouble != "" { // the layout says so
		cancel()
	}
	if err := c.dialogs.Prepare(ctx, p.User.Name, a, form); err != nil && p.Picture.Trouble == "" {
		problem = english.Sentence(err.Error())
	}
	return form, problem
}

func (c *Console) showForm(p *page, code int, a *action.Action, values url.Values, problem string) {
	form, unprepared := c.prepare(p, a, values)
	if show := ownForms[a.ID]; show != nil {
		show(p, ownForm{a, code, values, a.Line(p.site(), values), problem})
		return
	}
	a, fields := a.Describe(values, form.Fields)
	data := formData{Action: a, Volume: values.Get("volume"), Line: a.Line(p.site(), values), Problem: cmp.Or(problem, unprepared), Plan: form.Plan, Back: "/"}
	for _, f := range fields {
		switch e := (entry{f, f.Shown(values.Get(f.Name)), first(values[f.Name], action.MaxSelection+1)}); {
		case f.Kind == action.Secret:
			data.Fields = append(data.Fields, entry{Field: f})
		case f.More && e.Value == "":
			data.More = append(data.More, e)
		default:
			data.Fields = append(data.Fields, e)
		}
	}
	data.IsSequence = len(a.Commands(values)) > 1
	data.Hosts = views.Map(first(p.Picture.HA.Nodes, maxWays*maxWays), func(n views.HANode) string { return n.Name })
	p.Section = sectionOf(a.Next)
	switch {
	case data.Volume != "":
		data.Back = "/volume?name=" + url.QueryEscape(data.Volume)
	case p.Section != "":
		data.Back = "/" + p.Section
	}
	p.render(code, "form", a.Heading(values), data)
}

// sectionOf returns the part of the navigation that a page belongs to.
func sectionOf(address string) string {
	name, _, _ := strings.Cut(address[1:], "?")
	if name == "repository" {
		return "backups"
	}
	return strings.TrimSuffix(name, "s") + "s"
}

// line answers with the command line for what has been typed so far.
func (c *Console) line(p *page) {
	if a := p.action(); a != nil {
		p.writer.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(p.writer, a.Line(p.site(), p.resolved(p.Query))) // the browser may be gone
	}
}

func (c *Console) do(p *page) {
	a := p.action()
	if a == nil {
		return
	}
	err := p.request.ParseForm()
	values := p.resolved(p.request.PostForm)
	if err = cmp.Or(err, a.Check(values)); err != nil {
		c.showForm(p, http.StatusUnprocessableEntity, a, values, english.Sentence(err.Error()))
		return
	}
	order := action.Order{Action: a, Values: values, Site: p.site(), User: p.User.Name}
	switch {
	case a.Script != nil:
		c.showForm(p, http.StatusOK, a, values, "")
	case a.Download != "":
		c.download(p, order)
	default:
		c.begin(p, order)
	}
}

// start begins a dialog. If it cannot, it answers and returns nil.
func (c *Console) start(p *page, order action.Order) *action.Dialog {
	dialog, err := c.dialogs.Start(order)
	if err != nil {
		c.showForm(p, http.StatusTooManyRequests, order.Action, order.Values, english.Sentence(err.Error()))
		return nil
	}
	p.log.Info("console task started", "user", order.User, "command", dialog.State().Line)
	return dialog
}

func (c *Console) begin(p *page, order action.Order) {
	dialog := c.start(p, order)
	if dialog == nil {
		return
	}
	if state := dialog.Await(quickDialogTimeout); state.Running() || state.Succeeded() {
		p.follow(state)
	} else {
		c.showForm(p, http.StatusUnprocessableEntity, order.Action, order.Values, state.Output)
	}
}

// follow redirects to the result of a dialog, or else to its page, which redirects there later.
func (p *page) follow(s action.State) {
	if !s.HasResultPage() {
		p.redirect("/tasks/" + s.ID + "?follow")
		return
	}
	p.redirect(s.Result())
}

// download streams an action's result to the browser, as a file.
func (c *Console) download(p *page, order action.Order) {
	file := &attachment{to: p.writer, name: order.Action.FileName(order.Values)}
	order.Download = file
	dialog := c.start(p, order)
	if dialog == nil {
		return
	}
	defer context.AfterFunc(p.request.Context(), dialog.Stop)()
	<-dialog.Done()
	switch state := dialog.State(); {
	case state.Succeeded():
	case file.begun:
		panic(http.ErrAbortHandler) // so that the browser does not take a part for the whole
	default:
		c.showForm(p, http.StatusUnprocessableEntity, order.Action, order.Values, state.Output)
	}
}

// attachment is an answer that becomes a file with its first byte.
type attachment struct {
	to    http.ResponseWriter
	name  string
	begun bool
}

func (a *attachment) Write(p []byte) (int, error) {
	control := http.NewResponseController(a.to)
	if !a.begun {
		a.begun = true
		a.to.Header().Set("Content-Type", "application/octet-stream")
		a.to.Header().Set("Content-Disposition", `attachment; filename="`+a.name+`"`)
	}
	if err := control.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	n, err := a.to.Write(p)
	return n, cmp.Or(err, control.SetWriteDeadline(time.Time{})) // the action may wait long for its next piece
}

// dialog returns the one that the request names. If there is none, it answers and returns nil.
func (c *Console) dialog(p *page) *action.Dialog {
	dialog := c.dialogs.Find(p.User.Name, p.request.PathValue("id"))
	if dialog == nil {
		p.missing("This operation does not exist. The console forgets its operations when the metadata server restarts.")
	}
	return dialog
}

// Progress says how far a running dialog has come.
func (p *page) Progress(s action.State) string {
	if s.Sent > 0 {
		return view.Bytes(s.Sent) + " sent"
	}
	return cmp.Or(s.Progress, s.LastLine(), "Working…")
}

// answer passes the user's yes, no or stop to a dialog.
func (c *Console) answer(p *page) {
	dialog := c.dialog(p)
	if dialog == nil {
		return
	}
	asked, _ := strconv.Atoi(p.request.PostFormValue("asked"))
	if answer := p.request.PostFormValue("answer"); answer == "stop" {
		dialog.Stop()
	} else {
		dialog.Answer(asked, answer == "yes")
	}
	p.follow(dialog.Await(quickDialogTimeout))
}
