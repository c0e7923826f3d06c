package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
)

// RestoreTrashOptions are the options of PlanRestoreTrash.
type RestoreTrashOptions struct {
	To      string // the new name; empty: the one that it had
	NewUUID bool   // give a volume another UUID if a newer volume has its own
}

// RestoreTrashPlan is the return of one entry of the trash, or of those of a directory.
type RestoreTrashPlan struct {
	RestoreTrashOptions
	Entries    []views.TrashEntry
	Directory  string // that was selected, and that To replaces; empty: one entry was selected
	LowOnSpace bool   // it undoes a rollback, and the trash needs the space of the present state
}

// Warning says that the trash may not keep the volume's present state; empty: no such risk.
func (p *RestoreTrashPlan) Warning() string {
	if !p.LowOnSpace {
		return ""
	}
	return tightTrashWarning("the present state of " + p.Entries[0].Name)
}

// InPlace reports whether the plan undoes the rollback of an existing volume.
func (p *RestoreTrashPlan) InPlace() bool {
	return p.To == "" && len(p.Entries) == 1 && p.Entries[0].InPlace
}

// Question returns what to ask before the restore; empty: it changes no existing volume.
func (p *RestoreTrashPlan) Question() string {
	if !p.InPlace() {
		return ""
	}
	return fmt.Sprintf("Undo the rollback of %s? %s", p.Entries[0].Name, cmp.Or(p.Warning(), "Its present state goes to the trash."))
}

// destination returns the name that an entry gets.
func (p *RestoreTrashPlan) destination(e views.TrashEntry) string {
	switch to := strings.Trim(p.To, "/"); {
	case to == "":
		return e.Name
	case p.Directory == "":
		return to
	default:
		return to + strings.TrimPrefix(e.Name, p.Directory)
	}
}

// PlanRestoreTrash selects an entry by its ID, UUID or name, and refuses a name that several have.
// The name of a directory selects everything that was deleted below it.
func (c *Client) PlanRestoreTrash(ctx context.Context, name string, o RestoreTrashOptions) (*RestoreTrashPlan, error) {
	entries, directory, err := c.findInTrash(ctx, name)
	if err == nil && o.To != "" {
		_, err = newPath(o.To)
	}
	if err != nil {
		return nil, err
	}
	p := &RestoreTrashPlan{RestoreTrashOptions: o, Entries: entries, Directory: directory}
	p.LowOnSpace = p.InPlace() && trashIsTight(ctx, c, entries[0].Name)
	if directory == "" {
		return p, nil
	}
	p.Entries = slices.DeleteFunc(entries, func(e views.TrashEntry) bool { return e.Reason != views.TrashDeleted })
	if len(p.Entries) == 0 {
		return nil, Errorf(NotFound, "the trash has only earlier states of what is in %s; restore them by their IDs", directory)
	}
	return p, c.checkDirectoryRestore(ctx, p)
}

// checkDirectoryRestore refuses to mix generations of a directory. It puts the descriptors of
// ploop disks last, so that no disk can be opened without its images.
func (c *Client) checkDirectoryRestore(ctx context.Context, p *RestoreTrashPlan) error {
	if err := checkOneGeneration(p.Entries); err != nil {
		return err
	}
	var others, descriptors []views.TrashEntry
	seen := map[string]bool{}
	for _, e := range p.Entries {
		if seen[e.Name] {
			return ambiguous(e.Name, slices.DeleteFunc(p.Entries, func(other views.TrashEntry) bool { return other.Name != e.Name }))
		}
		seen[e.Name] = true
		switch _, err := c.Volume(ctx, p.destination(e)); {
		case err == nil:
			return nameTaken(e, p.destination(e))
		case CodeOf(err) != NotFound:
			return err
		case path.Base(e.Name) == descriptor.Name:
			descriptors = append(descriptors, e)
		default:
			others = append(others, e)
		}
	}
	p.Entries = append(others, descriptors...)
	return nil
}

// checkOneGeneration fails if entries were in different directories of one name, which may have
// belonged to different tenants.
func checkOneGeneration(entries []views.TrashEntry) error {
	identities := map[string]string{} // empty: the directory exists
	for _, e := range entries {
		deleted := strings.FieldsFunc(e.Lineage, func(r rune) bool { return r == '/' })
		for directory, up := path.Dir(e.Name), 1; directory != "."; directory, up = path.Dir(directory), up+1 {
			var id string
			if up <= len(deleted) {
				id = deleted[len(deleted)-up]
			}
			if id == "0" { // not recorded
				continue
			}
			if known, seen := identities[directory]; seen && known != id {
				return Errorf(Refused, "the trash has entries of several directories that were named %s; restore them by their IDs:\n%s",
					directory, strings.TrimSuffix(trashLines(entries), "\n"))
			}
			identities[directory] = id
		}
	}
	return nil
}

func nameTaken(e views.TrashEntry, name string) error {
	return Errorf(Exists, "cannot restore %s: %s already exists; rename it, or restore to another name", e.Name, name)
}

// RestoreTrash restores the planned entries one after the other, and creates their directories if
// those were deleted. After an error, it returns the entries that it has restored.
func (c *Client) RestoreTrash(ctx context.Context, p *RestoreTrashPlan) (restored []views.RestoredEntry, err error) {
	if p == nil {
		return nil, errNoPlan
	}
	for _, e := range p.Entries {
		var file *metapb.FileInfo
		replaced := &metapb.ListClaimsRequest{}
		if p.InPlace() {
			replaced = volumeClaims(e.Name)
		}
		err = invalidating(ctx, c, replaced, func() (err error) {
			file, err = c.restoreEntry(ctx, p, e)
			return err
		})
		if err != nil {
			break
		}
		restored = append(restored, views.RestoredEntry{ID: e.ID, Volume: views.NewVolume(file)})
	}
	if len(restored) > 0 {
		c.noteGuards(ctx, restored)
	}
	return restored, err
}

func (c *Client) restoreEntry(ctx context.Context, p *RestoreTrashPlan, e views.TrashEntry) (file *metapb.FileInfo, err error) {
	request := &metapb.RestoreTrashRequest{Parents: p.Directory != "", NewUuid: p.NewUUID, InPlace: p.InPlace()}
	if request.Id, _ = views.ParseTrashID(e.ID); p.To != "" {
		request.Path = "/" + p.destination(e)
	}
	h := holder{c: c}
	defer h.release()
	send := func() error {
		return h.do(ctx, func() (err error) {
			if err = h.release(); err == nil {
				file, err = callTrash(ctx, c, metapb.TrashClient.RestoreTrash, request)
			}
			return err
		})
	}
	if err = send(); isTooDeep(err) {
		err = c.whenShortened(ctx, send)
	}
	switch code := status.Code(err); {
	case errors.Is(err, errContended):
		return nil, Errorf(Unavailable, "restore %s: %w", e.Name, err)
	case code == codes.NotFound:
		return nil, notInTrash(e.Name)
	case errors.Is(err, fsm.ErrUUIDExists):
		return nil, Errorf(Exists, "cannot restore %s: a newer volume has its UUID %s; delete that volume, or restore with a new UUID", e.Name, e.UUID)
	case code == codes.AlreadyExists:
		return nil, nameTaken(e, p.destination(e))
	}
	return file, c.Explain("restore "+e.Name, err)
}

// noteGuards records and reports the exports that keep NBD clients from restored volumes.
func (c *Client) noteGuards(ctx context.Context, restored []views.RestoredEntry) {
	exports, _ := c.NBDExports(ctx) // the restore itself has succeeded
	for i, r := range restored {
		number, _ := views.ParseTrashID(r.ID)
		guard := fsm.TrashGuardPrefix + strconv.FormatUint(number, 10)
		if slices.ContainsFunc(exports, func(e views.NBDExport) bool { return e.Name == guard }) {
			restored[i].Guard = guard
			c.notify(Info, "access to %s was restricted, so the export %s now hides it from all NBD clients; "+
				"export it again, or remove that export to allow all clients", r.Name, guard)
		}
	}
}
