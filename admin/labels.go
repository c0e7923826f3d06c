package admin

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// ParseLabels parses arguments of the form KEY=VALUE.
func ParseLabels(pairs []string) (views.Labels, error) {
	labels := views.Labels{}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, Errorf(Invalid, "invalid label %q: use KEY=VALUE", pair)
		}
		if earlier, repeated := labels[key]; repeated && earlier != value {
			return nil, Errorf(Invalid, "label %q is specified twice", key)
		}
		labels[key] = value
	}
	return labels, invalidLabel(fsm.CheckLabels(labels))
}

func invalidLabel(err error) error {
	if err == nil {
		return nil
	}
	return reword(err, Invalid, "%s", serverMessage(err))
}

// LabelChange describes an atomic change of labels. Other labels stay as they are.
type LabelChange struct {
	Set    views.Labels
	Remove []string // keys, which need not exist
}

// ParseLabelChange parses arguments of the forms KEY=VALUE, which sets a label, and KEY-, which
// removes one.
func ParseLabelChange(args []string) (change LabelChange, err error) {
	var pairs []string
	for _, arg := range args {
		key, removes := strings.CutSuffix(arg, "-")
		switch {
		case strings.Contains(arg, "="):
			pairs = append(pairs, arg)
		case removes:
			if err := fsm.CheckLabelKey(key); err != nil {
				return change, invalidLabel(err)
			}
			change.Remove = append(change.Remove, key)
		default:
			return change, Errorf(Invalid, "invalid label %q: use KEY=VALUE to set a label, or KEY- to remove it", arg)
		}
	}
	change.Set, err = ParseLabels(pairs)
	return change, err
}

// Labeled is a volume or a snapshot. Exactly one of the fields is set.
type Labeled struct {
	Volume   *views.Volume
	Snapshot *views.Snapshot
}

// Name returns the name of the volume, or VOLUME@NAME.
func (l Labeled) Name() string {
	if l.Snapshot != nil {
		return l.Snapshot.At()
	}
	return l.Volume.Name
}

// Labels returns the labels of the volume or snapshot.
func (l Labeled) Labels() views.Labels {
	if l.Snapshot != nil {
		return l.Snapshot.Labels
	}
	return l.Volume.Labels
}

// SetLabels changes the labels of a volume or snapshot, and returns it. An empty change only reads.
func (c *Client) SetLabels(ctx context.Context, name string, change LabelChange) (Labeled, error) {
	snapshot, path, err := c.snapshotOrVolume(ctx, name)
	if err != nil {
		return Labeled{}, err
	}
	reply := &metapb.SetLabelsReply{Snapshot: snapshot}
	switch {
	case len(change.Set)+len(change.Remove) > 0:
		err = checkLabels(change.Set)
		if err == nil {
			reply, err = callMeta(ctx, c, metapb.MetaClient.SetLabels,
				&metapb.SetLabelsRequest{Path: path, Snapshot: snapshot.GetId(), Set: change.Set, Remove: change.Remove})
		}
	case snapshot == nil:
		reply.File, err = c.lookup(ctx, path)
	}
	switch {
	case err != nil:
		return Labeled{}, c.Explain(name, err)
	case snapshot != nil:
		return Labeled{Snapshot: new(views.NewSnapshot(reply.GetSnapshot()))}, nil
	}
	return Labeled{Volume: new(views.NewVolume(reply.GetFile()))}, nil
}

// snapshotOrVolume returns the snapshot with a name, or else the path of the volume with that name.
// The name of a volume can look like that of a snapshot: it can be a UUID, and it can contain an @
// if the volume was created through a mount.
func (c *Client) snapshotOrVolume(ctx context.Context, name string) (_ *metapb.Snapshot, path string, err error) {
	if path, err = volumePath(name); err != nil {
		return nil, "", err
	}
	if _, isID := fsm.ParseSnapshotID(name); !isID && strings.LastIndexByte(name, '@') <= strings.LastIndexByte(name, '/') {
		return nil, path, nil
	}
	snapshot, err := c.findSnapshot(ctx, name)
	if code := CodeOf(err); code == NotFound || code == Invalid {
		if _, missing := c.lookup(ctx, path); missing == nil {
			return nil, path, nil
		}
	}
	return snapshot, "", err
}

// checkLabels validates labels, and checks that the cluster can store them.
func checkLabels(labels views.Labels) error { return invalidLabel(fsm.CheckLabels(labels)) }

// chosenUUID parses the UUID that a caller has chosen for a new volume. It returns nil for none.
func chosenUUID(text string) ([]byte, error) {
	if text == "" {
		return nil, nil
	}
	return snapshotID(text)
}

// VolumeByUUID describes the volume with a UUID, whatever its name is now.
func (c *Client) VolumeByUUID(ctx context.Context, text string) (views.Volume, error) {
	if text == "" {
		return views.Volume{}, Errorf(Invalid, "a UUID is required")
	}
	id, err := chosenUUID(text)
	if err != nil {
		return views.Volume{}, err
	}
	file, err := callMeta(ctx, c, metapb.MetaClient.Lookup, &metapb.LookupRequest{Uuid: id})
	if status.Code(err) == codes.NotFound {
		return views.Volume{}, Errorf(NotFound, "no volume has the UUID %s", text)
	}
	return views.NewVolume(file), c.Explain("volume "+text, err)
}

// SnapshotByUUID describes the snapshot with a UUID. Unlike Snapshot, it accepts no other name.
func (c *Client) SnapshotByUUID(ctx context.Context, text string) (views.Snapshot, error) {
	if _, ok := fsm.ParseSnapshotID(text); !ok {
		return views.Snapshot{}, Errorf(Invalid, "invalid UUID %q", text)
	}
	return c.Snapshot(ctx, text)
}
