package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/nbd"
)

const (
	mirrorName       = "db"
	mirrorVolumeSize = 128 << 20
	// mirrorPiece is the size of each write.
	mirrorPiece = 64 << 10
	// mirrorTimeout limits each wait of the trial.
	mirrorTimeout = 4 * time.Minute
)

var (
	mirrorVolumes = []string{"data", "wal"}
	mirrorToken   = regexp.MustCompile(`pstorage-mirror-\S+`)
)

// mirrorPieceID locates one write.
type mirrorPieceID struct {
	volume string
	offset int64
}

// mirrorContents maps each written piece of the group to the seed of its data.
type mirrorContents map[mirrorPieceID]uint64

// mirrorSite is a cluster at one end of a mirror.
type mirrorSite struct {
	*cluster.Cluster
	host       *hosts.Host // runs the commands
	name       string
	addresses  []string // of the front ends
	volumeSize int64
	poll       time.Duration // between two status commands, each of which starts a process
}

// newMirrorSite creates a site whose daemons all run on one host.
func (j *runner) newMirrorSite(ctx context.Context, name string, host *hosts.Host) (*mirrorSite, error) {
	dir := filepath.Join(j.Dir, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	c, err := cluster.New(ctx, j.Binary, dir, cluster.Options{Closed: true, Servers: 1, Hosts: []cluster.Host{{On: host}}})
	return &mirrorSite{c, host, name, []string{host.Address()}, mirrorVolumeSize, 250 * time.Millisecond}, err
}

// do runs commands until one fails.
func (s *mirrorSite) do(ctx context.Context, commands ...[]string) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	for _, args := range commands {
		if _, err := s.Run(ctx, args...); err != nil {
			return fmt.Errorf("site %s: %w", s.name, err)
		}
	}
	return nil
}

// mirrorCommand returns the arguments of a command for the trial's mirror.
func mirrorCommand(command string, args ...string) []string {
	return append([]string{"mirror", command, mirrorName}, args...)
}

func (s *mirrorSite) address() string { return strings.Join(s.addresses, ",") }

// pair pairs two sites with a token, as an administrator would.
func (s *mirrorSite) pair(ctx context.Context, peer *mirrorSite) error {
	out, err := s.Run(ctx, "mirror", "invite", peer.name, "--address", s.address())
	if err != nil {
		return err
	}
	_, err = peer.RunWith(ctx, mirrorToken.FindString(out), "mirror", "join", s.name, "--token-file", "-", "--address", peer.address())
	return err
}

func (s *mirrorSite) createVolumes(ctx context.Context) (err error) {
	for _, volume := range mirrorVolumes {
		err = errors.Join(err, s.do(ctx, []string{"create", volume, "-s", fmt.Sprint(s.volumeSize)}))
	}
	return err
}

func (s *mirrorSite) status(ctx context.Context) (m views.Mirror, err error) {
	out, err := s.Run(ctx, mirrorCommand("status", "--json")...)
	if err != nil {
		return m, err
	}
	err = json.Unmarshal([]byte(out), &m)
	return m, err
}

// await waits until the mirror's status satisfies a condition.
func (s *mirrorSite) await(ctx context.Context, what string, reached func(views.Mirror) bool) error {
	return eventually.Within(ctx, mirrorTimeout, s.poll, func(ctx context.Context) error {
		m, err := s.status(ctx)
		if err == nil && reached(m) {
			return nil
		}
		return errors.Join(fmt.Errorf("site %s did not reach %s: %+v", s.name, what, m), err)
	})
}

// write writes random data to as many different pieces, spread over the volumes.
func (s *mirrorSite) write(before mirrorContents, random *rand.Rand, total int64) (mirrorContents, error) {
	after := mirrorContents{}
	maps.Copy(after, before)
	for _, volume := range mirrorVolumes {
		client, err := nbd.Connect(s.NBD(volume))
		if err != nil {
			return nil, err
		}
		pieces := random.Perm(int(s.volumeSize / mirrorPiece))[:total/mirrorPiece/int64(len(mirrorVolumes))]
		for i := 0; i < len(pieces) && err == nil; i++ {
			id, seed := mirrorPieceID{volume, int64(pieces[i]) * mirrorPiece}, random.Uint64()
			after[id], err = seed, client.Write(blocktest.Bytes(seed, mirrorPiece), id.offset)
		}
		if err := errors.Join(err, client.Flush(), client.Close()); err != nil {
			return nil, err
		}
	}
	return after, nil
}

// holds compares every byte of the group. pattern converts a volume's name to an export's.
func (s *mirrorSite) holds(pattern string, want mirrorContents) error {
	for _, volume := range mirrorVolumes {
		if err := s.volumeHolds(fmt.Sprintf(pattern, volume), volume, want); err != nil {
			return err
		}
	}
	return nil
}

func (s *mirrorSite) volumeHolds(export, volume string, want mirrorContents) error {
	client, err := nbd.Connect(s.NBD(export))
	if err != nil {
		return fmt.Errorf("%s at site %s: %w", export, s.name, err)
	}
	got, zeros := make([]byte, mirrorPiece), make([]byte, mirrorPiece)
	for offset := int64(0); offset < s.volumeSize && err == nil; offset += mirrorPiece {
		expected := zeros
		if seed, written := want[mirrorPieceID{volume, offset}]; written {
			expected = blocktest.Bytes(seed, mirrorPiece)
		}
		if err = client.Read(got, offset); err == nil && !bytes.Equal(got, expected) {
			err = fmt.Errorf("%s at site %s has wrong data at offset %d", export, s.name, offset)
		}
	}
	return errors.Join(err, client.Close())
}
