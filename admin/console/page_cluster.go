package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/target/iscsi"
)

// How many rows the pages have.
const (
	pageRows       = 50
	overviewEvents = 6
	maxConditions  = 20
	// pageHosts and pageDisks bound the picture of hosts: so many hosts, and tiles of each.
	pageHosts, pageDisks = 24, 16
	// searchedEvents is how many of the newest events the page of events looks at.
	searchedEvents = 2000
)

type fraction struct{ Up, All int }

type overviewData struct {
	Headline                      view.Headline
	ChunkServers, MetadataServers fraction
	Space                         views.Space // for data, with each byte counted once
	SpaceTone, SpaceCaveat        string
	Forecast                      string
	Load                          *views.IO // nil: there is none
	InUse                         int
	Charts                        []view.Chart
	Events                        []views.Event
}

func (c *Console) overview(p *page) {
	if p.unknown("overview") {
		return
	}
	s, history := p.Picture.Status, p.Picture.History
	data := overviewData{Headline: view.NewHeadline(s), Forecast: view.Outlook(s, history, p.Clock),
		Charts: view.Charts(history, p.Clock), Events: first(newestFirst(s.Events), overviewEvents)}
	data.ChunkServers.Up, data.ChunkServers.All = s.Avail(), s.Present()
	data.MetadataServers.Up, data.MetadataServers.All = s.MDSUp(), len(s.MDS)
	if a := s.Allocatable; a != nil {
		data.Space = views.Space{Total: a.Total, Free: a.Free}
	}
	data.Headline.Others = first(data.Headline.Others, maxConditions)
	data.SpaceTone, data.SpaceCaveat = view.SpaceWarning(s)
	if s.IO != nil && s.IO.Reads+s.IO.Writes > 0 {
		data.Load = s.IO
	}
	for _, client := range s.InUse {
		data.InUse += len(client.Volumes)
	}
	p.show("overview", "overview", "Overview", data)
}

func first[T any](all []T, n int) []T { return all[:min(len(all), n)] }

func newestFirst(events []views.Event) []views.Event {
	events = slices.Clone(events)
	slices.Reverse(events)
	return events
}

// listing is a part of a list.
type listing[T any] struct {
	Rows    []T
	Pager   view.Pager
	Problem string // why there are none
}

func paged[T any](p *page, all []T, size int, parameter string) (l listing[T]) {
	l.Rows, l.Pager = view.Paginate(all, size, p.Query, parameter)
	return l
}

// ask calls the cluster for one page, unless it is known not to answer. It returns why there is no
// answer; empty: there is one.
func (p *page) ask(call func(context.Context) error) (problem string) {
	if p.Picture.Trouble != "" {
		return "The metadata servers are not responding."
	}
	ctx, cancel := context.WithTimeout(p.request.Context(), pageTimeout)
	defer cancel()
	switch err := call(ctx); {
	case err == nil:
		return ""
	case ctx.Err() != nil:
		return "The request to the metadata servers timed out."
	default:
		return english.Sentence(err.Error())
	}
}

func (c *Console) events(p *page) {
	var all []views.Event
	problem := p.ask(func(ctx context.Context) (err error) {
		all, err = c.cluster.Events(ctx, admin.EventFilter{Severity: p.Query.Get("severity"), Last: searchedEvents})
		return err
	})
	if problem != "" && p.Picture.Status != nil {
		all = p.Picture.Status.Events
	}
	found := view.Select(newestFirst(all), p.search(), func(e views.Event) []string { return []string{e.Message, e.Event} })
	data := paged(p, found, pageRows, "page")
	data.Problem = problem
	p.show("events", "events", "Events", data)
}

type hostsData struct {
	listing[*view.Host]
	Racks []view.Rack
	Tiles int
	Join  string // the command with the token that the user has just created
}

func (p *picture) hosts() []*view.Host {
	return view.NewHosts(views.NewHosts(p.Status, p.HA, p.Targets, p.FrontEndHosts), p.HostStatuses)
}

func (c *Console) hostList(p *page) {
	if p.unknown("hosts") {
		return
	}
	found := view.Select(p.Picture.hosts(), p.search(), (*view.Host).Texts)
	data := hostsData{listing: paged(p, found, pageHosts, "page"), Tiles: pageDisks}
	data.Racks = view.Racks(data.Rows)
	data.Join = c.takeSecret(p)
	p.Section, p.Live = "hosts", data.Join == ""
	p.render(http.StatusOK, "hosts", "Hosts", data)
}

type hostData struct {
	Host      *view.Host
	Servers   listing[views.CS]
	Disks     listing[diskRow]
	Targets   listing[targetRow]
	Resources listing[views.HAResource]
	Daemons   listing[views.HostDaemon]
	Waiting   string // the host's outage, or what is left of its maintenance, resync or removal
	Problem   string // why that is unknown
}

func (c *Console) host(p *page) {
	if p.unknown("hosts") {
		return
	}
	hosts, name := p.Picture.hosts(), p.Query.Get("name")
	name = cmp.Or(views.HostNames(p.Picture.Status.CS)[name], name)
	i := slices.IndexFunc(hosts, func(h *view.Host) bool { return h.Name == name })
	if i < 0 && name != "" {
		i = slices.IndexFunc(hosts, func(h *view.Host) bool { return h.Reference == name })
	}
	if i < 0 {
		p.missing("Host " + name + " does not exist.")
		return
	}
	h := hosts[i]
	disks := p.Picture.disksOf(h)
	data := hostData{Host: h, Servers: paged(p, h.Servers, pageRows, "servers"), Disks: p.diskRows(disks, "disks"),
		Targets: paged(p, p.Picture.targetRows(h.Targets), pageRows, "page"), Resources: paged(p, h.Resources, pageRows, "resources")}
	if h.Reference != "" {
		data.Problem = p.ask(func(ctx context.Context) error {
			now, err := c.cluster.HostStatus(ctx, h.Status.ID) // the list of hosts does not count what is left
			if err == nil {
				h.Status, data.Waiting = now, now.Waiting
			}
			return err
		})
	}
	if h.InService() {
		data.Waiting = cmp.Or(h.Outage(disks), data.Waiting)
	}
	data.Daemons = paged(p, h.OtherDaemons(), pageRows, "daemons")
	p.show("hosts", "host", h.Name, data)
}

// targetRow is a target with what high availability says of it.
type targetRow struct {
	views.Target
	Resource *views.HAResource // nil: it does not move
}

func (p *picture) targetRows(targets []views.Target) []targetRow {
	resources := map[string]*views.HAResource{}
	for i, r := range p.HA.Resources {
		resources[r.Name] = &p.HA.Resources[i]
		for _, target := range r.Targets {
			resources["iscsi:"+target] = &p.HA.Resources[i]
		}
	}
	return views.Map(targets, func(t views.Target) targetRow { return targetRow{t, resources["iscsi:"+t.IQN]} })
}

// preferISCSI is admin.Client.PreferISCSI for pages, which must also work without the cluster.
func (p *picture) preferISCSI(name string) string {
	full := admin.ISCSIName(name)
	if slices.ContainsFunc(p.Targets, func(t views.Target) bool { return t.IQN == full }) {
		return full
	}
	return name
}

func (t targetRow) texts() []string {
	texts := []string{t.IQN, t.ProtocolName(), t.State, t.Host, t.HostName, t.Comment}
	for _, portal := range t.Portals {
		texts = append(texts, portal.Address)
	}
	for _, s := range t.Sessions {
		texts = append(texts, s.Initiator, s.Address)
	}
	return texts
}

type targetsData struct {
	Targets   listing[targetRow]
	Exports   listing[views.NBDExport]
	Resources listing[views.HAResource] // that are no targets
	FrontEnds listing[view.FrontEnd]
	Accounts  listing[views.Account]
	Groups    listing[views.HostGroup]
}

func (c *Console) targets(p *page) {
	now, search := p.Picture, p.search()
	resources := view.Select(now.HA.Resources, search, func(r views.HAResource) []string { return []string{r.Name, r.Node, r.Status} })
	p.show("targets", "targets", "Targets", targetsData{
		paged(p, view.Select(now.targetRows(now.Targets), search, targetRow.texts), pageRows, "page"),
		paged(p, view.Select(now.Exports, search, func(e views.NBDExport) []string { return []string{e.Name, e.Volume, e.Address} }), pageRows, "exports"),
		paged(p, slices.DeleteFunc(resources, func(r views.HAResource) bool { return strings.HasPrefix(r.Name, "iscsi:") }), pageRows, "resources"),
		paged(p, view.Select(now.FrontEnds, search, func(f view.FrontEnd) []string { return append([]string{f.Host}, f.URLs...) }), pageRows, "hosts"),
		paged(p, view.Select(now.Accounts, search, func(a views.Account) []string { return append([]string{a.User}, a.Targets...) }), pageRows, "accounts"),
		paged(p, view.Select(now.HostGroups, search, func(g views.HostGroup) []string { return append([]string{g.Name}, g.Initiators...) }), pageRows, "groups"),
	})
}

type targetData struct {
	Target     targetRow
	LUNs       listing[views.LUN]
	Initiators listing[view.Initiator]
	NextLUN    uint32
}

func (c *Console) target(p *page) {
	if p.unknown("targets") {
		return
	}
	name := p.Picture.preferISCSI(p.Query.Get("name"))
	i := slices.IndexFunc(p.Picture.Targets, func(t views.Target) bool { return t.IQN == name || t.IQN == iscsi.DefaultPrefix+strings.ToLower(name) })
	if i < 0 {
		p.missing("Target " + name + " does not exist.")
		return
	}
	t := p.Picture.targetRows(p.Picture.Targets[i : i+1])[0]
	data := targetData{t, paged(p, t.LUNs, pageRows, "luns"), paged(p, view.Initiators(t.Target), pageRows, "page"), 1}
	for _, lun := range t.LUNs {
		data.NextLUN = max(data.NextLUN, lun.Number+1)
	}
	p.show("targets", "target", t.IQN, data)
}

func (c *Console) settings(p *page) {
	if !p.unknown("settings") {
		p.show("settings", "settings", "Settings", view.Settings(p.Picture.Status.Config, p.search()))
	}
}

func (c *Console) accounts(p *page) {
	var data listing[admin.ConsoleAccount]
	problem := p.ask(func(ctx context.Context) error {
		accounts, err := c.cluster.ConsoleAccounts(ctx)
		data = paged(p, accounts, pageRows, "page")
		return err
	})
	data.Problem = problem
	p.show("accounts", "accounts", "Accounts", data)
}
