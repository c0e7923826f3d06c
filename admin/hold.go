package admin

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/meta/metapb"
)

const (
	// holdTries is how often an operation tries to open idle volumes without gaining one. Other
	// clients may open and close them meanwhile.
	holdTries = 4
	// holdTimeout limits the opening of one volume, as another client may have opened it by now.
	holdTimeout = 10 * time.Second
)

// errContended means that other clients won each race for an idle volume.
var errContended = errors.New("other clients keep opening and closing the volume; try again")

// holder opens idle volumes for requests that need a client to have them open. That also makes sure
// that no earlier client can still write to them, and leaves nothing for the next one to reconcile.
type holder struct {
	c       *Client
	clients []*blockstore.Client
	opened  map[string]bool // by path
	wanted  func()          // called when another client needs one of the volumes; may be nil
}

// do repeats a request that fails because volumes are idle, after it has opened them. The
// clients of a large group may close one volume after the other, so that can take many rounds.
func (h *holder) do(ctx context.Context, request func() error) error {
	for tries := 0; tries < holdTries; {
		err := request()
		idle := idleVolumes(err)
		if len(idle) == 0 {
			return err
		}
		before := len(h.opened)
		if err = h.open(ctx, idle); len(h.opened) == before {
			tries++
		}
		if taken := status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded); err != nil && !taken {
			return err
		}
	}
	return errContended
}

func (h *holder) open(ctx context.Context, paths []string) error {
	client, err := h.c.BlockClient()
	if err != nil {
		return err
	}
	h.clients = append(h.clients, client)
	if h.opened == nil {
		h.opened = map[string]bool{}
	}
	for _, path := range paths {
		opening, cancel := context.WithTimeout(ctx, holdTimeout)
		volume, err := client.Open(opening, path, blockstore.OpenOptions{ReadOnly: true})
		cancel()
		if err != nil {
			return err
		}
		h.opened[path] = true
		if h.wanted != nil {
			volume.OnWanted(h.wanted)
		}
	}
	return nil
}

// release closes the volumes that were opened.
func (h *holder) release() (err error) {
	for _, client := range h.clients {
		err = errors.Join(err, client.Close())
	}
	h.clients, h.opened = nil, nil
	return err
}

// idleVolumes returns the volumes that no client has open, according to an error.
func idleVolumes(err error) []string {
	for _, d := range status.Convert(err).Details() {
		if n, ok := d.(*metapb.NoHolder); ok {
			return n.GetPaths()
		}
	}
	return nil
}
