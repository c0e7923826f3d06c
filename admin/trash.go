package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// maxCandidates is how many entries a question or an error lists.
const maxCandidates = 20

func callTrash[R, T any](ctx context.Context, c *Client, method rpc[metapb.TrashClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(metapb.NewTrashClient(conn.Client), ctx, request)
		return err
	})
	return reply, err
}

// ListTrash lists the entries of the trash at or below a name, the oldest first. The name can be
// that of a deleted directory.
func (c *Client) ListTrash(ctx context.Context, name string) ([]views.TrashEntry, error) {
	all := []views.TrashEntry{}
	for request := (&metapb.ListTrashRequest{Path: NamespacePath(name)}); ; {
		reply, err := c.trashPage(ctx, request)
		if all = append(all, views.Map(reply.GetEntries(), views.NewTrashEntry)...); !reply.GetMore() {
			return all, err
		}
		request.After = reply.Entries[len(reply.Entries)-1].Id
	}
}

func (c *Client) trashPage(ctx context.Context, request *metapb.ListTrashRequest) (*metapb.ListTrashReply, error) {
	reply, err := callTrash(ctx, c, metapb.TrashClient.ListTrash, request)
	return reply, c.Explain("list the trash", err)
}

// TrashEntry returns the entry of the trash with an ID.
func (c *Client) TrashEntry(ctx context.Context, id string) (views.TrashEntry, error) {
	number, ok := views.ParseTrashID(id)
	if !ok {
		return views.TrashEntry{}, notInTrash(id)
	}
	reply, err := c.trashPage(ctx, &metapb.ListTrashRequest{After: number - 1, Limit: 1})
	if err != nil {
		return views.TrashEntry{}, err
	}
	if len(reply.GetEntries()) == 0 || reply.Entries[0].Id != number {
		return views.TrashEntry{}, notInTrash(id)
	}
	return views.NewTrashEntry(reply.Entries[0]), nil
}

func notInTrash(what string) error {
	return Errorf(NotFound, "%s is not in the trash (run %q to list it)", what, "pstorage trash list")
}

// findInTrash returns the one entry with an ID, a UUID or a name. If there is none, it returns the
// entries below the name, and that as a directory. A leading slash marks a name.
func (c *Client) findInTrash(ctx context.Context, given string) (found []views.TrashEntry, directory string, err error) {
	if _, isID := views.ParseTrashID(given); isID {
		e, err := c.TrashEntry(ctx, given)
		return []views.TrashEntry{e}, "", err
	}
	name := strings.Trim(given, "/")
	if name == "" {
		return nil, "", Errorf(Invalid, "a name or an ID is required")
	}
	below := name
	if _, isUUID := fsm.ParseSnapshotID(given); isUUID {
		below = ""
	}
	all, err := c.ListTrash(ctx, below)
	if err != nil {
		return nil, "", err
	}
	found = slices.DeleteFunc(slices.Clone(all), func(e views.TrashEntry) bool { return e.Name != name && !strings.EqualFold(e.UUID, given) })
	if len(found) == 0 || strings.HasSuffix(given, "/") {
		found, directory = slices.DeleteFunc(all, func(e views.TrashEntry) bool { return !strings.HasPrefix(e.Name, name+"/") }), name
	}
	switch {
	case len(found) == 0:
		return nil, "", notInTrash(name)
	case len(found) > 1 && directory == "":
		return nil, "", ambiguous(name, found)
	}
	return found, directory, nil
}

func ambiguous(name string, candidates []views.TrashEntry) error {
	return Errorf(Refused, "%s matches %d entries of the trash; specify one by its ID:\n%s", name, len(candidates),
		strings.TrimSuffix(trashLines(candidates), "\n"))
}

// trashLines describes the newest of some entries, one to a line.
func trashLines(entries []views.TrashEntry) string {
	var text strings.Builder
	older := max(len(entries)-maxCandidates, 0)
	if older > 0 {
		fmt.Fprintf(&text, "  (%d older ones are not shown)\n", older)
	}
	for _, e := range entries[older:] {
		fmt.Fprintf(&text, "  %s  %s (%s, %s allocated, %s), %s %s UTC\n", e.ID, views.Printable(e.Name), size.Format(e.Size), size.Format(e.Allocated),
			english.Count(e.Snapshots, "snapshot"), e.Reason, e.DeletedAt.UTC().Format(time.DateTime))
	}
	return text.String()
}

// PurgeTrashPlan is the permanent deletion of entries of the trash.
type PurgeTrashPlan struct{ Entries []views.TrashEntry }

// Question returns what to ask before the purge; empty: nothing would be lost.
func (p *PurgeTrashPlan) Question() string {
	if len(p.Entries) == 0 {
		return ""
	}
	count := len(p.Entries)
	return fmt.Sprintf("%sPermanently delete %d %s of the trash?", trashLines(p.Entries), count, english.Agree(count, "{entry|entries}"))
}

// PlanPurgeTrash selects entries by their IDs, UUIDs, names or directories. It refuses a name that
// several entries have. Without names, it selects the whole trash.
func (c *Client) PlanPurgeTrash(ctx context.Context, names ...string) (*PurgeTrashPlan, error) {
	if len(names) == 0 {
		all, err := c.ListTrash(ctx, "")
		return &PurgeTrashPlan{all}, err
	}
	p, selected := &PurgeTrashPlan{}, map[string]bool{}
	for _, name := range names {
		found, _, err := c.findInTrash(ctx, name)
		if err != nil {
			return nil, err
		}
		for _, e := range found {
			if !selected[e.ID] {
				p.Entries, selected[e.ID] = append(p.Entries, e), true
			}
		}
	}
	return p, nil
}

// PurgeTrash deletes the planned entries, and none that has arrived since. The data that clones and
// kept snapshots need stays, as after a deferred deletion. It is safe to repeat.
func (c *Client) PurgeTrash(ctx context.Context, p *PurgeTrashPlan) error {
	if p == nil {
		return errNoPlan
	}
	for some := range slices.Chunk(p.Entries, fsm.MaxPurge) {
		ids := views.Map(some, func(e views.TrashEntry) uint64 { number, _ := views.ParseTrashID(e.ID); return number })
		if _, err := callTrash(ctx, c, metapb.TrashClient.PurgeTrash, &metapb.PurgeTrashRequest{Ids: ids}); err != nil {
			return c.Explain("purge the trash", err)
		}
	}
	return nil
}

// trashIsTight reports whether the trash may purge the data of a volume at once. It asks the check
// that decides about purges, and assumes so if that fails.
func trashIsTight(ctx context.Context, c *Client, volume string) bool {
	reply, err := callTrash(unconditional(ctx), c, metapb.TrashClient.ForecastTrash, &metapb.ForecastTrashRequest{Path: NamespacePath(volume)})
	return reply.GetLowOnSpace() || err != nil && status.Code(err) != codes.Unimplemented // 0.6 makes no forecast
}

// tightTrashWarning says that the trash cannot be relied on for some data.
func tightTrashWarning(what string) string {
	return "The cluster is low on space, so the trash may purge " + what + " at once."
}

// goToTrash reports whether the trash keeps all volumes that are deleted with some LUNs. In case of
// doubt it does not, so that a question warns of the loss.
func (c *Client) goToTrash(ctx context.Context, luns []views.LUN) bool {
	return !slices.ContainsFunc(luns, func(l views.LUN) bool {
		if l.Kept {
			return false
		}
		v, err := c.Volume(unconditional(ctx), l.Volume)
		return err != nil || v.TrashSeconds == 0 || l.Disk != "" || trashIsTight(ctx, c, v.Name)
	})
}
