package agent

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/smallfile"
	"pstorage/meta/hapb"
)

// Records remember which resources have parts on this host. Addresses, mounts and programs outlast
// the daemon, and its next process has to go on with them, or stop them (R17left).
type Records interface {
	// Save records the order by which a resource's parts are about to be started.
	Save(order *hapb.Order) error
	// Remove forgets a resource of which nothing is left. One without a record is no error.
	Remove(resource string) error
	// Load returns the orders on record. If some cannot be read, it returns the others and an
	// error.
	Load() ([]*hapb.Order, error)
}

// Directory keeps Records in a directory that the host empties when it boots, as nothing of a
// resource outlasts that.
type Directory string

const recordSuffix = ".order"

// A record is an encoded Order. It begins with sumField and the checksum of the rest, which older
// versions ignore as an unknown field. Their own records begin with resourceField.
const (
	sumField      = "\xfa\x7f\x08" // field 2047, of eight bytes
	resourceField = "\x0a"
	sealLength    = len(sumField) + 8
)

func seal(order []byte) []byte { return append([]byte(sumField+smallfile.Checksum(order)), order...) }

func unseal(record []byte) ([]byte, error) {
	switch {
	case bytes.HasPrefix(record, []byte(resourceField)):
		return record, nil
	case len(record) < sealLength || !bytes.Equal(record, seal(record[sealLength:])):
		return nil, smallfile.ErrChecksum
	}
	return record[sealLength:], nil
}

// path returns a resource's file. Names of resources may be longer than those of files.
func (d Directory) path(resource string) string {
	return filepath.Join(string(d), fmt.Sprintf("%x%s", sha256.Sum256([]byte(resource)), recordSuffix))
}

// Save implements Records.
func (d Directory) Save(order *hapb.Order) error {
	data, err := proto.Marshal(order)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	return smallfile.Replace(d.path(order.GetResource().GetName()), seal(data), 0o600)
}

// Remove implements Records.
func (d Directory) Remove(resource string) error {
	if err := os.Remove(d.path(resource)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Load implements Records.
func (d Directory) Load() (all []*hapb.Order, err error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != recordSuffix {
			continue
		}
		path := filepath.Join(string(d), e.Name())
		if order, failure := d.read(path); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", path, failure))
		} else {
			all = append(all, order)
		}
	}
	return all, err
}

func (d Directory) read(path string) (*hapb.Order, error) {
	data, err := smallfile.Read(path, smallfile.DefaultLimit)
	if err == nil {
		data, err = unseal(data)
	}
	if err != nil {
		return nil, err
	}
	order := &hapb.Order{}
	if err := proto.Unmarshal(data, order); err != nil {
		return nil, err
	}
	if d.path(order.GetResource().GetName()) != path {
		return nil, errors.New("invalid resource record")
	}
	return order, nil
}

// restore takes over what an earlier process has left. It counts as suspended: the leader's first
// orders say whether it goes on, or is stopped.
func (a *Agent) restore() {
	orders, err := a.cfg.Records.Load()
	if err != nil {
		a.log.Error("resources may still be partly running on this host; check for leftover mounts and processes", "error", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, order := range orders {
		r := a.newRunner(order)
		r.state, r.suspended, r.recorded = hapb.Serving_STARTING, true, r.name
		for _, is := range order.GetResource().GetParts() {
			if made, err := a.cfg.Parts(contextOf(order), is); err == nil { // otherwise it was never started
				r.parts = append(r.parts, &part{Part: made, is: is, touched: true})
			}
		}
	}
}

// record notes the resource before its first part is started, and when its parts have changed.
func (r *runner) record(order *hapb.Order) error {
	if err := r.agent.cfg.Records.Save(order); err != nil {
		return fmt.Errorf("cannot record the resource on this host: %w", err)
	}
	if name := order.GetResource().GetName(); name != r.recorded {
		r.unrecord()
		r.recorded = name
	}
	return nil
}

// unrecord forgets the resource, of which nothing is left.
func (r *runner) unrecord() {
	name := r.recorded
	if name == "" {
		return
	}
	r.recorded = ""
	if err := r.agent.cfg.Records.Remove(name); err != nil { // the next process stops it once more
		r.agent.log.Warn("cannot delete the resource record", "name", name, "error", err)
	}
}
