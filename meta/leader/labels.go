package leader

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// SetLabels sets and removes labels of a volume or snapshot.
func (l *Leader) SetLabels(ctx context.Context, in *metapb.SetLabelsRequest) (*metapb.SetLabelsReply, error) {
	if err := fsm.CheckLabels(in.Set); err != nil {
		return nil, Status(err)
	}
	if len(in.Remove) > fsm.MaxLabels {
		return nil, Status(invalid("cannot remove %d labels at once; the maximum is %d", len(in.Remove), fsm.MaxLabels))
	}
	result, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetLabels{SetLabels: &fsmpb.SetLabels{
		Path: in.Path, Snapshot: in.Snapshot, Set: in.Set, Remove: in.Remove}}})
	if err != nil {
		return nil, Status(err)
	}
	return l.labelsReply(result)
}

// labelsReply builds the reply to SetLabels from the result of its command.
func (l *Leader) labelsReply(result any) (*metapb.SetLabelsReply, error) {
	if f, ok := result.(*fsm.File); ok {
		return &metapb.SetLabelsReply{File: info(f)}, nil
	}
	described, err := l.replayProtection(result.(*fsmpb.Snapshot))
	return &metapb.SetLabelsReply{Snapshot: described.GetSnapshot()}, Status(err)
}

func selectorIn(in []*metapb.LabelSelector) (s fsm.Selector, _ error) {
	if len(in) > fsm.MaxLabels {
		return nil, invalid("cannot filter by %d labels; the maximum is %d", len(in), fsm.MaxLabels)
	}
	for _, r := range in {
		s = append(s, fsm.Requirement{Key: r.GetKey(), Value: r.Value})
	}
	return s, nil
}

// creationOf returns the record by which a repeat of a request with a UUID is recognized, or nil if
// the request has no UUID.
func creationOf(id []byte, request proto.Message) *fsmpb.Creation {
	if len(id) == 0 {
		return nil
	}
	plain := proto.Clone(request).ProtoReflect()
	if check := plain.Descriptor().Fields().ByName("check"); check != nil {
		plain.Clear(check) // the first attempt may have come from an older client
	}
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(plain.Interface()) // it was decoded, so it is valid
	sum := sha256.Sum256(encoded)
	return &fsmpb.Creation{Uuid: id, Digest: binary.BigEndian.Uint64(sum[:])}
}

// created returns the volume that an earlier attempt of a request has created, or nil.
func (l *Leader) created(c *fsmpb.Creation) (f *fsm.File, err error) {
	if c != nil {
		err = l.View(func(v *fsm.View) (err error) { f, err = v.Created(c); return err })
	}
	return f, err
}
