package meta

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"

	clientclaim "pstorage/internal/claim"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust/join"
)

// describer returns the event for a request, before the request removes what it names. The code is
// empty if the request is worth no event.
type describer func(s *Server, req any) events.Event

// logs makes a describer of a function for one type of request.
func logs[R any](describe func(*Server, *R) events.Event) describer {
	return func(s *Server, req any) events.Event { return describe(s, req.(*R)) }
}

func noEvent(*Server, any) events.Event { return events.Event{} }

// record has the log of events say what administrators have changed, and from which machine.
func (s *Server) record(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	e := callTable[info.FullMethod].event(s, req)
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

// withRevoked adds to the event of a deletion the API tokens that are revoked with their directory.
func (s *Server) withRevoked(e events.Event) events.Event {
	_ = s.View(func(v *fsm.View) error { // without a state, the request fails
		for _, k := range v.APITokens() {
			if k.Directory != "" && slices.Contains(e.Objects, k.Directory[1:]) {
				e.What += "; API token " + k.Name + " was revoked"
			}
		}
		return nil
	})
	return e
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

func createEvent(_ *Server, in *metapb.CreateRequest) events.Event {
	if !in.Directory {
		return event("volume-created", "{was|were} created", named(in.Path)...)
	}
	return events.Event{}
}

func removeEvent(s *Server, in *metapb.RemoveRequest) events.Event {
	return s.withRevoked(event("volume-removed", either(in.Force, "{was|were} forcibly deleted", "{was|were} deleted"), named(in.Path)...))
}

func resizeEvent(_ *Server, in *metapb.ResizeRequest) events.Event {
	return event("volume-changed", fmt.Sprintf("{was|were} resized to %d bytes", in.Size), named(in.Path)...)
}

func setAttributesEvent(_ *Server, in *metapb.SetAttributesRequest) events.Event {
	return event("volume-changed", "attributes were changed", named(in.Path)...)
}

func attachVolumeEvent(_ *Server, in *metapb.AttachVolumeRequest) events.Event {
	return event("volume-attached", "{was|were} attached "+either(in.ReadOnly, "read-only ", "")+"to host "+hostLabel(in.Host), named(in.Path)...)
}

func detachVolumeEvent(_ *Server, in *metapb.DetachVolumeRequest) events.Event {
	return event("volume-detached", "{was|were} "+either(in.Force, "forcibly ", "")+"detached from host "+hostLabel(in.Host), named(in.Path)...)
}

func unblockNbdClientEvent(_ *Server, in *metapb.NbdBinding) events.Event {
	return event("volume-changed", "NBD client "+in.Client+" was unblocked", in.Export)
}

func clearClaimsEvent(_ *Server, in *metapb.Claims) events.Event {
	var clients, names []string
	for _, c := range in.Claims {
		clients, names = append(clients, clientclaim.Initiator(c.Client)), append(names, clientclaim.ParseName(c.Name).String())
	}
	clients, names = slices.Compact(slices.Sorted(slices.Values(clients))), slices.Compact(slices.Sorted(slices.Values(names)))
	return event("volume-changed", "the claims of "+english.Names("client", clients, len(clients))+" were cleared", names...)
}

func setQuotaEvent(_ *Server, in *metapb.SetQuotaRequest) events.Event {
	return event("quota-set", either(in.Limit == 0, "the quota was removed", fmt.Sprintf("the quota was set to %d bytes", in.Limit)), named(in.Path)...)
}

func removeNameEvent(s *Server, in *metapb.RemoveNameRequest) events.Event {
	if e := s.entryEvent(in.Folder, in.Name, "{was|were} deleted"); e.Code != "" {
		return s.withRevoked(e)
	}
	return s.withRevoked(event("file-removed", "{was|were} deleted", in.Name)) // if it succeeds, the name has just appeared
}

func renameEvent(s *Server, in *metapb.RenameRequest) events.Event {
	if in.How == metapb.RenameRequest_REPLACE && (in.Folder != in.NewFolder || in.Name != in.NewName) {
		return s.withRevoked(s.entryEvent(in.NewFolder, in.NewName, "{was|were} replaced by a rename"))
	}
	return events.Event{}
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

// snapshotEvent omits the snapshots that only mirrors and backups use. They are so frequent that
// they would push all other events out of the log.
func snapshotEvent(_ *Server, in *metapb.SnapshotRequest) events.Event {
	if in.Description == metapb.MirrorDescription || in.Name == "" && in.Labels[metapb.BackupLabel] != "" {
		return events.Event{}
	}
	return event("snapshot-taken", either(in.Name == "", "a snapshot", "snapshot "+in.Name)+" was taken", named(in.Paths...)...)
}

func cloneEvent(s *Server, in *metapb.CloneRequest) events.Event {
	label, path := in.Snapshot, in.Path
	if id, ok := fsm.ParseSnapshotID(in.Snapshot); ok {
		label, path = s.snapshotNamed(id)
	}
	return event("volume-created", "{was|were} cloned from "+named(path)[0]+"@"+label, named(in.NewPath)...)
}

func deleteSnapshotEvent(s *Server, in *metapb.DeleteSnapshotRequest) events.Event {
	if s.isBackupSnapshot(in.Id) {
		return events.Event{}
	}
	label, path := s.snapshotNamed(in.Id)
	return event("snapshot-deleted", "snapshot "+label+" was deleted", named(path)...)
}

func switchSnapshotEvent(s *Server, in *metapb.SwitchSnapshotRequest) events.Event {
	label, path := s.snapshotNamed(in.Id)
	return event("snapshot-switched", "{was|were} rolled back to snapshot "+label, named(path)...)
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

func createServerEvent(_ *Server, _ *metapb.CreateServerRequest) events.Event {
	return event("chunk-server-added", "{was|were} created")
}

func removeServersEvent(_ *Server, in *metapb.RemoveServersRequest) events.Event {
	if what := removals[in.Action]; what != "" {
		return event("chunk-server-releasing", what, numbered(in.Ids...)...)
	}
	return events.Event{}
}

func joinMdsEvent(_ *Server, in *metapb.JoinMdsRequest) events.Event {
	return event("metadata-server-added", "{was|were} created at "+in.Address)
}

func removeMdsEvent(_ *Server, in *metapb.RemoveMdsRequest) events.Event {
	return event("metadata-server-removed", "{was|were} removed", numbered(in.Id)...)
}

func revokeNodeEvent(s *Server, in *metapb.RevokeNodeRequest) events.Event {
	var machine string
	_ = s.View(func(v *fsm.View) error { machine = v.CertifiedNode(in.Id).GetMachine(); return nil }) // without a state, the request fails
	return event("node-revoked", "{was|were} revoked", machine)
}

func createTokenEvent(_ *Server, in *metapb.CreateTokenRequest) events.Event {
	return event("token-made", "a "+either(in.Reusable, "reusable ", "")+"join token was created with the roles "+in.Roles)
}

func revokeTokenEvent(_ *Server, in *metapb.RevokeTokenRequest) events.Event {
	return event("token-revoked", "token "+join.TokenID(in.Id)+" was revoked")
}

func setProtectionEvent(_ *Server, in *metapb.SetProtectionRequest) events.Event {
	if in.Crc != nil {
		return event("protection-changed", "the setting encrypt-data is now "+either(in.GetCrc(), "off", "on"))
	}
	if in.Mode != fsm.ModeBoth { // a step on the way
		return event("protection-changed", "the setting require-auth is now "+either(in.Mode == fsm.ModeClosed, "on", "off"))
	}
	return events.Event{}
}

func createTargetEvent(_ *Server, in *targetpb.CreateTargetRequest) events.Event {
	return event("target-changed", "{was|were} created", in.Name)
}

func deleteTargetEvent(_ *Server, in *targetpb.DeleteTargetRequest) events.Event {
	return event("target-changed", "{was|were} deleted, with all LUNs", in.Name)
}

func setTargetEvent(_ *Server, in *targetpb.SetTargetRequest) events.Event {
	return event("target-changed", "{was|were} reconfigured", in.Name)
}

func accountEvent(_ *Server, in *targetpb.AccountRequest) events.Event {
	return event("target-changed", "the password of CHAP account "+in.User+" was set")
}

func deleteAccountEvent(_ *Server, in *targetpb.DeleteAccountRequest) events.Event {
	return event("target-changed", "CHAP account "+in.User+" was deleted")
}

func addLunEvent(_ *Server, in *targetpb.AddLunRequest) events.Event {
	return event("target-changed", fmt.Sprintf("LUN %d was added", in.Number), in.Name)
}

func removeLunEvent(_ *Server, in *targetpb.RemoveLunRequest) events.Event {
	return event("target-changed", fmt.Sprintf("LUN %d was removed", in.Number), in.Name)
}

func setLunEvent(_ *Server, in *targetpb.SetLunRequest) events.Event {
	return event("target-changed", fmt.Sprintf("the access to LUN %d was changed", in.Number), in.Name)
}

func setHostGroupEvent(_ *Server, in *targetpb.SetHostGroupRequest) events.Event {
	return event("target-changed", "host group "+in.Name+either(in.Create, " was created", " was changed"))
}

func deleteHostGroupEvent(_ *Server, in *targetpb.DeleteHostGroupRequest) events.Event {
	return event("target-changed", "host group "+in.Name+" was deleted")
}

func registerTargetEvent(_ *Server, in *targetpb.RegisterTargetRequest) events.Event {
	return event("target-changed", either(in.Host == "", "{was|were} unregistered", "{was|were} registered on host "+in.Host), in.Name)
}

func startTargetEvent(_ *Server, in *targetpb.StartTargetRequest) events.Event {
	return event("target-changed", "{was|were} started", in.Name)
}

func stopTargetEvent(_ *Server, in *targetpb.StopTargetRequest) events.Event {
	return event("target-changed", "{was|were} stopped", in.Name)
}

func joinNodeEvent(_ *Server, in *hapb.JoinRequest) events.Event {
	return event("ha-node-changed", "{has|have} joined the HA cluster", in.Name)
}

func leaveNodeEvent(_ *Server, in *hapb.LeaveRequest) events.Event {
	return event("ha-node-changed", "{has|have} left the HA cluster", in.Node)
}

func drainNodeEvent(_ *Server, in *hapb.DrainRequest) events.Event {
	return event("ha-node-changed", either(in.Undo, "{is|are} no longer drained", "{is|are} drained"), in.Node)
}

func setResourceEvent(_ *Server, in *hapb.SetResourceRequest) events.Event {
	what := either(in.Create, "{was|were} added", either(in.GetResource().GetStopped(), "{was|were} updated and stopped", "{was|were} updated"))
	return event("ha-resource-changed", what, in.GetResource().GetName())
}

func deleteResourceEvent(_ *Server, in *hapb.DeleteResourceRequest) events.Event {
	return event("ha-resource-changed", "{was|were} deleted", in.Name)
}

func setLicenseEvent(_ *Server, in *metapb.SetLicenseRequest) events.Event {
	if l, err := license.Parse(in.Text); err == nil {
		return event("license-changed", "license "+l.KeyNumber+" from provider "+l.Fingerprint()+" was loaded")
	}
	return event("license-changed", "the license was removed")
}

func acknowledgeDiskEvent(_ *Server, in *metapb.AcknowledgeDiskRequest) events.Event {
	return event("disk-acknowledged", "the S.M.A.R.T. warning was acknowledged", in.Host+":"+in.Disk)
}
