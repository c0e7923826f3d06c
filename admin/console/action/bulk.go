package action

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// MaxSelection is the number of volumes that one bulk action accepts.
const MaxSelection = 50

var (
	selection = Field{Name: "volumes", Label: "Volume", Kind: Selection}
	bulkLimit = fmt.Sprintf(" You can select up to %d volumes at a time.", MaxSelection)
)

var bulkActions = []*Action{
	{ID: "snapshot-volumes", run: snapshotVolumes, Title: "Create snapshots of the selected volumes", Button: "Create",
		Words: words("snapshot create"), Next: "/volumes",
		About:  "The snapshots are created one after another, so they do not represent a single point in time." + bulkLimit,
		Fields: []Field{selection, {Name: "name", Label: "Snapshot name", Flag: "--name", Example: "before-upgrade", Optional: true}}},
	{ID: "delete-volumes", run: deleteVolumes, Title: "Delete the selected volumes", Button: "Delete",
		Words: words("rm"), Next: "/volumes", Fields: []Field{selection}, Destroys: true,
		About: "The volumes are deleted with all their data and snapshots. " + finalWithoutTrash + bulkLimit},
}

func (a *Action) isBulk() bool {
	return slices.ContainsFunc(a.Fields, func(f Field) bool { return f.Kind == Selection })
}

// selected returns the selected volumes, sorted and without duplicates.
func selected(values url.Values) []string {
	return slices.Compact(slices.Sorted(slices.Values(values[selection.Name])))
}

// bulkLines returns one command for each selected volume.
func (a *Action) bulkLines(site Site, values url.Values) string {
	one := maps.Clone(values)
	return strings.Join(views.Map(selected(values), func(name string) string {
		one.Set(selection.Name, name)
		return a.Line(site, one)
	}), "\n")
}

// forEachVolume reports the result of do for each volume. A failure does not stop the others.
func (t *task) forEachVolume(ctx context.Context, names []string, do func(name string) (result string, err error)) error {
	failed := 0
	for i, name := range names {
		if ctx.Err() != nil {
			return fmt.Errorf("stopped after %d of %s", i, english.Count(len(names), "volume"))
		}
		result, err := do(name)
		if err != nil {
			result = "failed: " + size.InText(strings.TrimPrefix(err.Error(), name+": "))
			failed++
		}
		t.say("%s: %s", name, result)
	}
	if failed > 0 {
		return admin.Errorf(admin.Failed, "the operation failed for %d of %s", failed, english.Count(len(names), "volume"))
	}
	return nil
}

func snapshotVolumes(ctx context.Context, t *task) error {
	return t.forEachVolume(ctx, selected(t.Values), func(name string) (string, error) {
		taken, err := t.admin.TakeSnapshots(ctx, []string{name}, admin.SnapshotOptions{Name: t.text("name")})
		return "created " + strings.Join(views.Map(taken, views.Snapshot.At), ", "), err
	})
}

// deleteVolumes plans all deletions first, so that one confirmation covers exactly those volumes.
func deleteVolumes(ctx context.Context, t *task) error {
	plans, failures := map[string]*admin.RemoveVolumePlan{}, map[string]error{}
	cloneIDs := map[string]uint64{}
	var lines []string
	for _, name := range selected(t.Values) {
		if plans[name], failures[name] = t.admin.PlanRemoveVolume(ctx, name); failures[name] == nil {
			v := plans[name].Volume
			if v.CloneOf != "" {
				cloneIDs[name] = v.ID
			}
			lines = append(lines, fmt.Sprintf("%s (%s, %s)", views.Printable(v.Name), size.Format(v.Size), english.Count(v.Snapshots, "snapshot")))
		}
	}
	if n := len(lines); n > 0 {
		question := "Delete " + english.Count(n, "volume") + english.Agree(n, " and all {its|their} data?\n") + strings.Join(lines, "\n")
		if err := t.confirm(ctx, prompt(question), nil); err != nil {
			return err
		}
	}
	// A clone is newer than its parent, and must be deleted first.
	names := slices.SortedStableFunc(slices.Values(selected(t.Values)), func(a, b string) int { return cmp.Compare(cloneIDs[b], cloneIDs[a]) })
	return t.forEachVolume(ctx, names, func(name string) (string, error) {
		if err := failures[name]; err != nil {
			return "", err
		}
		return "deleted", t.admin.RemoveVolume(ctx, plans[name])
	})
}
