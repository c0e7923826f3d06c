package repo

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Directories of the store.
const (
	backupsDir = "backups/" // manifests
	runningDir = "running/" // pins of backups that have started
	trashDir   = "trash/"   // pins of deleted and abandoned backups
	packsDir   = "packs/"
	damagedDir = "damaged/" // one mark for each pack that failed a check
	locksDir   = "locks/"
)

// rootDirs are the directories whose objects keep data alive.
var rootDirs = []string{backupsDir, runningDir, trashDir}

// endName is the last object of each root directory. A listing without it is incomplete.
const endName = "z-end"

// errNoEnd means that the last object of a root directory is missing.
var errNoEnd = errors.New("other objects may have been removed too; run backup check")

// name identifies a backup in the root directories. A volume's backups are listed newest first, so
// one request finds the latest, however many there are.
type name struct {
	series   ID // the keyed hash of the volume's name
	sequence uint64
	id       ID
}

func (n name) String() string {
	return fmt.Sprintf("%v/%016x-%v", n.series, math.MaxUint64-n.sequence, n.id)
}

func (k keys) series(volume string) ID { return ID(mac(k.names, []byte(volume))) }

var namePattern = regexp.MustCompile(`^([0-9a-f]{32})/([0-9a-f]{16})-([0-9a-f]{32})(?:-([a-z]+)-[0-9a-f]{32})?$`)

// root is an object in a root directory.
type root struct {
	name
	reason   string // why it is in the trash
	key      string
	modified time.Time
}

func parseRoot(dir, key string) (r root, ok bool) {
	m := namePattern.FindStringSubmatch(strings.TrimPrefix(key, dir))
	if m == nil || (m[4] != "") != (dir == trashDir) {
		return r, false
	}
	r.key, r.reason = key, m[4]
	r.sequence = math.MaxUint64 - must(strconv.ParseUint(m[2], 16, 64))
	return r, r.series.UnmarshalText([]byte(m[1])) == nil && r.id.UnmarshalText([]byte(m[3])) == nil
}

// listSeries yields the roots of one volume, newest first. It ignores foreign objects.
func (r *Repository) listSeries(ctx context.Context, dir string, series ID) iter.Seq2[root, error] {
	return func(yield func(root, error) bool) {
		for info, err := range r.store.List(ctx, dir+series.String()+"/") {
			found, ok := parseRoot(dir, info.Key)
			if found.modified = info.Modified; (ok || err != nil) && !yield(found, err) {
				return
			}
		}
	}
}

// listRoots returns the contents of a root directory. It does so with errNoEnd too.
func (r *Repository) listRoots(ctx context.Context, dir string) (all []root, _ error) {
	complete := false
	for info, err := range r.store.List(ctx, dir) {
		if err != nil {
			return nil, err
		}
		complete = complete || info.Key == dir+endName
		if found, ok := parseRoot(dir, info.Key); ok {
			found.modified = info.Modified
			all = append(all, found)
		}
	}
	if complete {
		return all, nil
	}
	switch found, err := r.exists(ctx, dir+endName); {
	case err != nil:
		return nil, err
	case found:
		return nil, fmt.Errorf("%v returned an incomplete listing of %s; check the server", r.store, dir)
	}
	return all, fmt.Errorf("%w: %s is missing, and %w", ErrDamaged, dir+endName, errNoEnd)
}

func (r *Repository) putEnd(ctx context.Context, dir string) error {
	return r.putOnce(ctx, dir+endName, []byte("end\n"))
}
