package meta

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// survivorTimeout is how long another metadata server may take to answer.
const survivorTimeout = 3 * time.Second

// Survivors names the other metadata servers of a folder's cluster that answer now. While there are
// any, the folder's server must not go on alone (Recover): they may have a majority, or get one.
func Survivors(ctx context.Context, dir string) (found []string, err error) {
	o, err := openOffline(dir)
	if err != nil {
		return nil, err
	}
	defer o.close()
	var others []*fsmpb.Member
	err = o.machine.View(func(v *fsm.View) error {
		others = slices.DeleteFunc(v.MetadataServers(), func(m *fsmpb.Member) bool { return m.Id == fmt.Sprint(o.identity.Node) })
		return nil
	})
	prove, proveErr := proveFrom(dir, o.identity)
	if err := errors.Join(err, proveErr); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, m := range others {
		asking.Go(func() {
			if !answers(ctx, m.ClientAddress, o.identity, prove) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			found = append(found, fmt.Sprintf("%s (%s)", m.Id, m.ClientAddress))
		})
	}
	asking.Wait()
	slices.SortFunc(found, strings.Compare)
	return found, err
}

// answers tells whether a metadata server of the cluster answers at an address. A server that does
// not name its cluster counts, and so does one that refuses this server.
func answers(ctx context.Context, address string, id *identity, prove client.Option) bool {
	c, err := client.New([]string{address}, prove)
	if err != nil {
		return false
	}
	defer c.Close()
	r, err := c.Members(ctx, &metapb.MembersRequest{})
	return status.Code(err) == codes.Unauthenticated || err == nil && (len(r.ClusterId) == 0 || string(r.ClusterId) == string(id.ClusterID[:]))
}
