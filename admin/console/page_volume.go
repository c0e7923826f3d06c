package console

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

const (
	// countedChunks is how many chunks of a volume tell where its replicas are.
	countedChunks = 8192
	maxWays       = 32
)

// column is a heading by which the list of volumes can be sorted.
type column struct {
	ID, Title, Class string
	Link             string
	Order            string // as aria-sort has it; empty: the list is sorted by another column
}

type volumesData struct {
	listing[*view.Volume]
	Columns   []column
	Unhealthy int // among all volumes, since they may be on any page
}

func (c *Console) volumes(p *page) {
	order := cmp.Or(p.Query.Get("sort"), "name")
	data := volumesData{listing: paged(p, view.SelectVolumes(p.Picture.Volumes, p.search(), order), pageRows, "page"), Columns: []column{
		{ID: "name", Title: "Name"}, {ID: "state", Title: "State"}, {ID: "size", Title: "Size", Class: "figure"}, {ID: "taken", Title: "Used", Class: "wide"},
		{ID: "snapshots", Title: "Snapshots", Class: "figure wide"}, {ID: "backup", Title: "Last backup", Class: "wide"},
		{ID: "user", Title: "Used by", Class: "wide"}, {ID: "speed", Title: "Throughput", Class: "figure wide"},
		{ID: "iops", Title: "IOPS", Class: "figure wide"}, {ID: "latency", Title: "Latency", Class: "figure wide"}}}
	data.Unhealthy = view.Unhealthy(p.Picture.Volumes)
	for i := range data.Columns {
		col := &data.Columns[i]
		col.Link = p.With("sort", col.ID)
		if order == col.ID {
			col.Link = p.With("sort", "-"+col.ID)
		}
		if id, reverse := strings.CutPrefix(order, "-"); id == col.ID {
			col.Order = "descending"
			if text := id == "name" || id == "user" || id == "backup"; text != reverse {
				col.Order = "ascending"
			}
		}
	}
	p.show("volumes", "volumes", "Volumes", data)
}

type volumeData struct {
	*view.Volume
	Tab     string
	Target  *views.Target // of which it is a LUN
	LUN     uint32
	Problem string // why the tab lacks something

	Holdings  listing[*view.Holding]
	Counted   uint64 // chunks that Holdings is about
	Available int    // replicas of the chunk that has the fewest
	Charts    []view.Chart
	Events    []views.Event
	Tree      listing[view.Node]
	Hosts     listing[views.Attachment]
	Connect   connectData
}

func (c *Console) volume(p *page) {
	if p.unknown("volumes") {
		return
	}
	name := strings.Trim(p.Query.Get("name"), "/")
	data := &volumeData{Volume: c.findVolume(p, name), Tab: p.Query.Get("tab")}
	if data.Volume == nil {
		p.missing("Volume " + name + " does not exist.")
		return
	}
	target, lun := p.Picture.TargetOf(name)
	data.Target, data.LUN = target, lun.Number
	switch data.Tab {
	case "snapshots":
		c.addSnapshots(p, data)
	case "hosts":
		data.Problem = p.ask(func(ctx context.Context) error {
			all, err := c.cluster.Attachments(ctx, name, "")
			data.Hosts = paged(p, all, pageRows, "page")
			return err
		})
	case "connect":
		data.Connect = newConnectData(p, data.Volume)
	default:
		data.Tab = "details"
		c.addDetails(p, data)
	}
	p.show("volumes", "volume", name, data)
}

// findVolume returns a volume; nil: there is none. It asks the leader only for one that the picture
// lacks, since a lookup may have to wait until the health of all volumes is known.
func (c *Console) findVolume(p *page, name string) (found *view.Volume) {
	if found = p.Picture.volume(name); found != nil {
		return found
	}
	p.ask(func(ctx context.Context) error {
		v, err := c.cluster.Volume(ctx, name)
		if volumes := view.NewVolumes([]views.Volume{v}, p.Picture.Status); err == nil && len(volumes) > 0 {
			found = volumes[0]
		}
		return err
	})
	return found
}

func (p *picture) volume(name string) *view.Volume {
	if i, found := slices.BinarySearchFunc(p.Volumes, name, func(v *view.Volume, name string) int { return strings.Compare(v.Name, name) }); found {
		return p.Volumes[i]
	}
	return nil
}

func (c *Console) addDetails(p *page, data *volumeData) {
	data.Problem = p.ask(func(ctx context.Context) error {
		return c.cluster.Call(ctx, func(ctx context.Context, conn *admin.Conn) error {
			reply, err := conn.Meta.GetChunks(ctx, &metapb.GetChunksRequest{File: data.ID, Limit: countedChunks})
			holdings, available := view.Holdings(reply.GetChunks(), p.Picture.Status.CS, data.WantedReplicas())
			data.Holdings, data.Available = paged(p, holdings, pageRows/5, "page"), available
			data.Counted = uint64(len(reply.GetChunks()))
			return c.cluster.Explain(data.Name, err)
		})
	})
	data.Charts = view.Charts(c.watcher.load.history(data.Name, time.Unix(data.Created, 0)), p.Clock)
	data.Events = first(slices.DeleteFunc(newestFirst(p.Picture.Status.Events), func(e views.Event) bool {
		return e.Kind != "volume" || !slices.Contains(e.Objects, data.Name)
	}), overviewEvents)
}

func (c *Console) addSnapshots(p *page, data *volumeData) {
	data.Problem = p.ask(func(ctx context.Context) error {
		snapshots, err := c.cluster.ListSnapshots(ctx, data.Name)
		data.Tree = paged(p, view.Tree(snapshots), pageRows, "page")
		return err
	})
}

type connectData struct {
	Clients []view.Client
	Client  view.Client
	Ways    []view.Way // that the client can use
	Chosen  int
	Steps   []view.Instruction
}

func newConnectData(p *page, v *view.Volume) connectData {
	i := slices.IndexFunc(view.Clients, func(c view.Client) bool { return c.ID == p.Query.Get("client") })
	data := connectData{Clients: view.Clients, Client: view.Clients[max(i, 0)]}
	nbd, iscsi := p.Picture.Ways(v)
	if data.Client.NBD {
		data.Ways = nbd
	}
	if data.Client.ISCSI && len(data.Ways) == 0 {
		data.Ways = iscsi
	}
	if t, _ := p.Picture.TargetOf(v.Name); t != nil && t.IsSubsystem() {
		data = connectData{Clients: []view.Client{view.NVMeClient}, Client: view.NVMeClient, Ways: iscsi}
	}
	if data.Ways = first(data.Ways, maxWays); len(data.Ways) > 0 {
		asked, _ := strconv.Atoi(p.Query.Get("way"))
		data.Chosen = min(max(asked, 0), len(data.Ways)-1)
		data.Steps = data.Client.Steps(data.Ways[data.Chosen])
	}
	return data
}
