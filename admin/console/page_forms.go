package console

import (
	"net/url"
	"slices"

	"pstorage/admin/attr"
	"pstorage/admin/console/action"
	"pstorage/admin/console/view"
	"pstorage/admin/views"
)

// maxHostChoices bounds the list of hosts in a form. Each host's page leads to the form too.
const maxHostChoices = 1000

// ownForm is the form of an action whose fields depend on the cluster, so that it has a template of
// its own.
type ownForm struct {
	*action.Action
	code          int
	Values        url.Values
	Line, Problem string
}

// Chosen reports whether a field has a value.
func (f ownForm) Chosen(field, value string) bool { return slices.Contains(f.Values[field], value) }

var ownForms = map[string]func(*page, ownForm){"add-host": showAddHost, "add-cs": showAddDisk, "set-parameter": showSetting}

func showAddHost(p *page, f ownForm) {
	if f.Problem == "" && p.Picture.Status != nil && !p.site().Closed {
		f.Problem = `Hosts can join only a cluster that requires authentication. Run "` + p.Command("require-auth", "on") + `" first.`
	}
	p.Section = "hosts"
	p.render(f.code, "add-host", "Add a host", f)
}

type addDiskData struct {
	ownForm
	Hosts   []string     // to choose from, if Host is empty
	Host    string       // on which the command runs
	Outside []*view.Disk // that the cluster does not use
	Tiers   []string
}

func showAddDisk(p *page, f ownForm) {
	if p.unknown("disks") {
		return
	}
	tier, _ := attr.Find("tier") // it is in the table
	data := addDiskData{ownForm: f, Tiers: tier.Choices}
	hosts := slices.DeleteFunc(p.Picture.hosts(), func(h *view.Host) bool { return !h.InService() })
	if i := slices.IndexFunc(hosts, func(h *view.Host) bool { return len(hosts) == 1 || h.Name == f.Values.Get("host") }); i >= 0 {
		data.Host = hosts[i].Name
		data.Outside = first(slices.DeleteFunc(p.Picture.disksOf(hosts[i]), func(d *view.Disk) bool {
			return len(d.Uses) > 0 || d.NeedsAttention() || d.Traffic == nil
		}), pageRows)
	}
	data.Hosts = views.Map(first(hosts, maxHostChoices), func(h *view.Host) string { return h.Name })
	p.Section = "disks"
	p.render(f.code, "add-disk", f.Title, data)
}

type settingData struct {
	ownForm
	Setting view.Setting // with the value in the form
}

func showSetting(p *page, f ownForm) {
	setting := view.NewSetting(f.Values.Get("parameter"), f.Values.Get("value"))
	p.Section = "settings"
	p.render(f.code, "setting", setting.Title, settingData{f, setting})
}
