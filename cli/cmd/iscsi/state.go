package iscsi

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/targetpb"
)

// requestStates adds changes of port groups' states to a request, if there are any. It bases them
// on the current state of the target.
func requestStates(ctx context.Context, targets targetpb.TargetsClient, request *targetpb.SetTargetRequest, changes []string) error {
	if len(changes) == 0 {
		return nil
	}
	now, err := findTarget(ctx, targets, request.Name, false)
	if err != nil {
		return err
	}
	request.Revision = now.GetRevision()
	request.Groups, err = groupStates(now, changes)
	return err
}

// groupStates returns a target's port groups with the changes applied, each of which is
// GROUP=STATE.
func groupStates(t *targetpb.Target, changes []string) (*targetpb.GroupList, error) {
	groups := slices.Clone(t.GetGroups())
	for _, text := range changes {
		group, word, _ := strings.Cut(text, "=")
		id, err := strconv.ParseUint(group, 10, 16)
		state := slices.Index(views.GroupStates, word)
		if err != nil || state < 0 {
			return nil, cmdutil.Usagef("--state %s: a group and what it is to be: %s", text, strings.Join(views.GroupStates, ", "))
		}
		next := &targetpb.Group{Id: uint32(id), State: uint32(state)}
		if i := slices.IndexFunc(groups, func(g *targetpb.Group) bool { return g.GetId() == next.Id }); i >= 0 {
			next.Preferred = groups[i].GetPreferred()
			groups = slices.Delete(groups, i, i+1)
		}
		groups = append(groups, next)
	}
	return &targetpb.GroupList{Groups: groups}, nil
}
