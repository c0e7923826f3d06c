package meta

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"

	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust/join"
)

// record has the log of events say what administrators have changed, and from which machine.
func (s *Server) record(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	e := s.eventOf(req) // before the request removes what it names
	e.What += s.revokedBy(req, e.Objects)
	l := s.leader.Load()
	reply, err := handler(ctx, req)
	if err != nil || e.Code == "" || l == nil {
		return reply, err
	}
	switch r := reply.(type) {
	case *metapb.CreateServerReply:
		e.Objects = numbered(r.Id)
	case *metapb.JoinMdsReply:
		e.Objects = numbered(r.Id)
	case *metapb.HostPlan:
		e.Objects = []string{r.Host.GetName()}
	case *hapb.Node: // requests may name it by its identity
		e.Objects = []string{cmp.Or(r.Name, r.Id)}
	}
	e.What += "; requested from " + requester(ctx)
	e.Tenant = s.tenantOfEvent(ctx)
	l.Report(e)
	return reply, nil
}

// revokedBy names the API tokens that are revoked if a request deletes their directory.
func (s *Server) revokedBy(req any, deleted []string) (text string) {
	switch req.(type) {
	case *metapb.RemoveRequest, *metapb.RemoveNameRequest, *metapb.RenameRequest:
	default:
		return ""
	}
	_ = s.View(func(v *fsm.View) error { // without a state, the request fails
		for _, k := range v.APITokens() {
			if k.Directory != "" && slices.Contains(deleted, k.Directory[1:]) {
				text += "; API token " + k.Name + " was revoked"
			}
		}
		return nil
	})
	return text
}

// eventOf describes a request. The code is empty if the request is worth no event.
func (s *Server) eventOf(req any) events.Event {
	for _, describe := range [...]func(any) events.Event{volumeEvent, s.removalEvent, s.snapshotEvent,
		serverEvent, s.trustEvent, targetEvent, nodeEvent, consoleEvent, licenseEvent, s.automationEvent, backupEvent, s.mirrorEvent, s.trashEvent, hostEvent} {
		if e := describe(req); e.Code != "" {
			return e
		}
	}
	return events.Event{}
}

func event(code, what string, objects ...string) events.Event {
	return events.Event{Code: code, What: what, Objects: objects}
}

func numbered[N uint32 | uint64](ids ...N) (out []string) {
	for _, id := range ids {
		out = append(out, strconv.FormatUint(uint64(id), 10))
	}
	return out
}

// named returns paths as commands take them.
func named(paths ...string) (out []string) {
	for _, p := range paths {
		out = append(out, cmp.Or(strings.Trim(p, "/"), "/"))
	}
	return out
}

func either(first bool, a, b string) string {
	if first {
		return a
	}
	return b
}

func hostLabel(h *metapb.HostName) string { return cmp.Or(h.GetShown(), h.GetName()) }

func volumeEvent(req any) (none events.Event) {
	switch in := req.(type) {
	case *metapb.CreateRequest:
		if !in.Directory {
			return event("volume-created", "{was|were} created", named(in.Path)...)
		}
	case *metapb.RemoveRequest:
		return event("volume-removed", either(in.Force, "{was|were} forcibly deleted", "{was|were} deleted"), named(in.Path)...)
	case *metapb.ResizeRequest:
		return event("volume-changed", fmt.Sprintf("{was|were} resized to %d bytes", in.Size), named(in.Path)...)
	case *metapb.SetAttributesRequest:
		return event("volume-changed", "attributes were changed", named(in.Path)...)
	case *metapb.AttachVolumeRequest:
		return event("volume-attached", "{was|were} attached "+either(in.ReadOnly, "read-only ", "")+"to host "+hostLabel(in.Host), named(in.Path)...)
	case *metapb.DetachVolumeRequest:
		return event("volume-detached", "{was|were} "+either(in.Force, "forcibly ", "")+"detached from host "+hostLabel(in.Host), named(in.Path)...)
	case *metapb.SetQuotaRequest:
		return event("quota-set", either(in.Limit == 0, "the quota was removed", fmt.Sprintf("the quota was set to %d bytes", in.Limit)), named(in.Path)...)
	}
	return none
}

// removalEvent describes what a mount removes, or replaces by a rename.
func (s *Server) removalEvent(req any) (none events.Event) {
	switch in := req.(type) {
	case *metapb.RemoveNameRequest:
		if e := s.entryEvent(in.Folder, in.Name, "{was|were} deleted"); e.Code != "" {
			return e
		}
		return event("file-removed", "{was|were} deleted", in.Name) // if it succeeds, the name has just appeared
	case *metapb.RenameRequest:
		if in.How == metapb.RenameRequest_REPLACE && (in.Folder != in.NewFolder || in.Name != in.NewName) {
			return s.entryEvent(in.NewFolder, in.NewName, "{was|were} replaced by a rename")
		}
	}
	return none
}

// entryEvent gives ordinary files a code of their own, so that they do not use up the hourly limit
// for volumes and quotas.
func (s *Server) entryEvent(folder uint64, name, what string) (e events.Event) {
	_ = s.View(func(v *fsm.View) error { // without an entry there is no event
		f, err := v.Entry(folder, name)
		if err != nil {
			return err
		}
		e = event("file-removed", what, named(f.Path)...)
		switch {
		case f.Node.Quota != nil:
			e.Code, e.What = "quota-set", what+", with its quota"
		case v.HasSnapshots(f.ID):
			e.Code, e.What = "volume-removed", what+", with its snapshots"
		case !f.Node.Directory && f.Node.Posix == nil: // not created through a mount
			e.Code = "volume-removed"
		}
		return nil
	})
	return e
}

func (s *Server) snapshotEvent(req any) (none events.Event) {
	if s.isBackupSnapshot(req) {
		return none
	}
	switch in := req.(type) {
	case *metapb.SnapshotRequest:
		if in.Description == metapb.MirrorDescription { // one every minute would flood the log
			return none
		}
		return event("snapshot-taken", either(in.Name == "", "a snapshot", "snapshot "+in.Name)+" was taken", named(in.Paths...)...)
	case *metapb.CloneRequest:
		label, path := in.Snapshot, in.Path
		if id, ok := fsm.ParseSnapshotID(in.Snapshot); ok {
			label, path = s.snapshotNamed(id)
		}
		return event("volume-created", "{was|were} cloned from "+named(path)[0]+"@"+label, named(in.NewPath)...)
	case *metapb.DeleteSnapshotRequest:
		label, path := s.snapshotNamed(in.Id)
		return event("snapshot-deleted", "snapshot "+label+" was deleted", named(path)...)
	case *metapb.SwitchSnapshotRequest:
		label, path := s.snapshotNamed(in.Id)
		return event("snapshot-switched", "{was|were} rolled back to snapshot "+label, named(path)...)
	}
	return none
}

func (s *Server) snapshotNamed(id []byte) (label, path string) {
	_ = s.View(func(v *fsm.View) error { // a request for a snapshot that is not there fails
		snapshot, err := v.Snapshot(id)
		if err != nil {
			return err
		}
		label = fsm.SnapshotLabel(snapshot)
		f, err := v.File(snapshot.File)
		if err == nil {
			path = f.Path
		}
		return err
	})
	return label, path
}

// removals says what the actions of rm-cs do.
var removals = map[metapb.RemoveServersRequest_Action]string{
	metapb.RemoveServersRequest_RELEASE: "{is|are} being drained for removal",
	metapb.RemoveServersRequest_FORCE:   "{is|are} being forcibly removed",
	metapb.RemoveServersRequest_CANCEL:  "{is|are} no longer being removed",
}

func serverEvent(req any) (none events.Event) {
	switch in := req.(type) {
	case *metapb.CreateServerRequest:
		return event("chunk-server-added", "{was|were} created")
	case *metapb.RemoveServersRequest:
		if what := removals[in.Action]; what != "" {
			return event("chunk-server-releasing", what, numbered(in.Ids...)...)
		}
	case *metapb.JoinMdsRequest:
		return event("metadata-server-added", "{was|were} created at "+in.Address)
	case *metapb.RemoveMdsRequest:
		return event("metadata-server-removed", "{was|were} removed", numbered(in.Id)...)
	}
	return none
}

func (s *Server) trustEvent(req any) (none events.Event) {
	switch in := req.(type) {
	case *metapb.RevokeNodeRequest:
		var machine string
		_ = s.View(func(v *fsm.View) error { machine = v.CertifiedNode(in.Id).GetMachine(); return nil }) // without a state, the request fails
		return event("node-revoked", "{was|were} revoked", machine)
	case *metapb.CreateTokenRequest:
		return event("token-made", "a "+either(in.Reusable, "reusable ", "")+"join token was created with the roles "+in.Roles)
	case *metapb.RevokeTokenRequest:
		return event("token-revoked", "token "+join.TokenID(in.Id)+" was revoked")
	case *metapb.SetProtectionRequest:
		if in.Crc != nil {
			return event("protection-changed", "the setting encrypt-data is now "+either(in.GetCrc(), "off", "on"))
		}
		if in.Mode != fsm.ModeBoth { // a step on the way
			return event("protection-changed", "the setting require-auth is now "+either(in.Mode == fsm.ModeClosed, "on", "off"))
		}
	}
	return none
}

func targetEvent(req any) (none events.Event) {
	const code = "target-changed"
	switch in := req.(type) {
	case *targetpb.CreateTargetRequest:
		return event(code, "{was|were} created", in.Name)
	case *targetpb.DeleteTargetRequest:
		return event(code, "{was|were} deleted, with all LUNs", in.Name)
	case *targetpb.SetTargetRequest:
		return event(code, "{was|were} reconfigured", in.Name)
	case *targetpb.AccountRequest:
		return event(code, "the password of CHAP account "+in.User+" was set")
	case *targetpb.DeleteAccountRequest:
		return event(code, "CHAP account "+in.User+" was deleted")
	case *targetpb.AddLunRequest:
		return event(code, fmt.Sprintf("LUN %d was added", in.Number), in.Name)
	case *targetpb.RemoveLunRequest:
		return event(code, fmt.Sprintf("LUN %d was removed", in.Number), in.Name)
	case *targetpb.RegisterTargetRequest:
		return event(code, either(in.Host == "", "{was|were} unregistered", "{was|were} registered on host "+in.Host), in.Name)
	case *targetpb.StartTargetRequest:
		return event(code, "{was|were} started", in.Name)
	case *targetpb.StopTargetRequest:
		return event(code, "{was|were} stopped", in.Name)
	}
	return none
}

func nodeEvent(req any) (none events.Event) {
	const code = "ha-node-changed"
	switch in := req.(type) {
	case *hapb.JoinRequest:
		return event(code, "{has|have} joined the HA cluster", in.Name)
	case *hapb.LeaveRequest:
		return event(code, "{has|have} left the HA cluster", in.Node)
	case *hapb.DrainRequest:
		return event(code, either(in.Undo, "{is|are} no longer drained", "{is|are} drained"), in.Node)
	case *hapb.SetResourceRequest:
		what := either(in.Create, "{was|were} added", either(in.GetResource().GetStopped(), "{was|were} updated and stopped", "{was|were} updated"))
		return event("ha-resource-changed", what, in.GetResource().GetName())
	case *hapb.DeleteResourceRequest:
		return event("ha-resource-changed", "{was|were} deleted", in.Name)
	}
	return none
}

func licenseEvent(req any) (none events.Event) {
	in, ok := req.(*metapb.SetLicenseRequest)
	if !ok {
		return none
	}
	if l, err := license.Parse(in.Text); err == nil {
		return event("license-changed", "license "+l.KeyNumber+" from provider "+l.Fingerprint()+" was loaded")
	}
	return event("license-changed", "the license was removed")
}
