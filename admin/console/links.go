package console

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/meta/monitoring/health"
)

// maxLinks is the number of objects that one event or condition links to.
const maxLinks = 5

type link struct{ Name, Address string }

// Links returns links to the objects of an event or a condition. Objects that no longer exist, or
// that have no page, are omitted.
func (p *page) Links(kind string, objects []string) (links []link) {
	for _, object := range first(objects, maxLinks) {
		if address := p.addressOf(kind, object); address != "" {
			links = append(links, link{kind + " " + object, address})
		}
	}
	return links
}

func (p *page) addressOf(kind, object string) string {
	now := p.Picture
	if now.Status == nil {
		return ""
	}
	switch kind {
	case health.Volume:
		if v := now.volume(strings.Trim(object, "/")); v != nil {
			return "/volume?name=" + url.QueryEscape(v.Name)
		}
	case health.Folder:
		return "/volumes?q=" + url.QueryEscape(strings.TrimPrefix(object, "/"))
	case health.ChunkServer:
		if i := slices.IndexFunc(now.Status.CS, func(s views.CS) bool { return strconv.FormatUint(uint64(s.ID), 10) == object }); i >= 0 {
			return p.hostAddress(now.Status.CS[i].Host, "#servers")
		}
	case health.MetadataServer:
		return "/hosts#mds"
	case health.Host:
		return p.hostAddress(object, "")
	case health.Disk:
		host, _, _ := strings.Cut(object, ":")
		return p.hostAddress(host, "#disks")
	case health.Target, health.Resource:
		iqn := strings.TrimPrefix(object, "iscsi:")
		if slices.ContainsFunc(now.Targets, func(t views.Target) bool { return t.IQN == iqn }) {
			return "/target?name=" + url.QueryEscape(iqn)
		}
		if slices.ContainsFunc(now.HA.Resources, func(r views.HAResource) bool { return r.Name == object }) {
			return "/targets?q=" + url.QueryEscape(object)
		}
	}
	return ""
}

// HostPage returns the address of the page of a host; empty if there is none.
func (p *page) HostPage(host string) string { return p.hostAddress(host, "") }

// DiskPage returns the address of the Disks page if that has the next step for a problem.
func (p *page) DiskPage(problem views.Problem) string {
	if view.ConcernsDisk(problem) {
		return "/disks"
	}
	return ""
}

// hostAddress returns the page of the host with a name or an ID; empty if there is none.
func (p *page) hostAddress(host, fragment string) string {
	if p.hosts == nil {
		p.hosts = map[string]bool{}
		for _, h := range p.Picture.hosts() {
			p.hosts[h.Name] = true
		}
		for id, name := range views.HostNames(p.Picture.Status.CS) {
			p.hosts[id] = p.hosts[name]
		}
	}
	if !p.hosts[host] {
		return ""
	}
	return "/host?name=" + url.QueryEscape(host) + fragment
}
