package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
)

// # The upgrade lock
//
// A host asks for the lock by making the directory /.upgrade/HOST.RANDOM in the cluster's
// namespace, and then lists /.upgrade. It has the lock if it finds no other entry. Raft orders the
// entries, so of two hosts at least the later one sees the other. Both may, and then both withdraw.
//
// An entry outlives elections, which every upgrade causes. If its host dies, the next host that
// asks removes it when it is lockTime older than that host's own. Both times are those of leaders,
// so the clocks of the hosts do not matter.
const (
	// lockFolder is shared by all versions.
	lockFolder = "/.upgrade"
	// lockTime is far longer than a holder needs: see restartTime.
	lockTime = 10 * time.Minute
)

// errLocked: another host has the lock, or is asking for it.
var errLocked = errors.New("another host is restarting a daemon")

// lockHolders returns the hosts that have the lock or are asking for it. It judges the age of
// entries by this host's clock, which is good enough for a report: only lock excludes.
func (c Cluster) lockHolders(ctx context.Context) (hosts []string, err error) {
	entries, err := c.list(ctx, lockFolder, false)
	for _, e := range entries {
		if time.Since(time.Unix(e.CreatedUnix, 0)) <= lockTime {
			name := path.Base(e.Path)
			hosts = append(hosts, strings.TrimSuffix(name, path.Ext(name)))
		}
	}
	return hosts, err
}

// lock tries once to take the lock for a host. It returns errLocked, or an error of gRPC.
func (c Cluster) lock(ctx context.Context, host string) (unlock func(), err error) {
	own := path.Join(lockFolder, host+"."+rand.Text())
	unlock = func() { c.withdraw(context.WithoutCancel(ctx), own) }
	if err := c.ask(ctx, own); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func (c Cluster) ask(ctx context.Context, own string) error {
	ctx, cancel := context.WithTimeout(ctx, c.CallTime)
	defer cancel()
	for _, folder := range []string{lockFolder, own} {
		_, err := c.Meta.Create(ctx, &metapb.CreateRequest{Path: folder, Directory: true})
		switch code := status.Code(err); {
		case folder == own && (code == codes.NotFound || code == codes.InvalidArgument):
			return errLocked // the last holder has just removed lockFolder
		case err != nil && code != codes.AlreadyExists:
			return err
		}
	}
	entries, err := c.list(ctx, lockFolder, false)
	if err != nil {
		return err
	}
	expired, alone := judge(entries, own)
	if !alone {
		return errLocked
	}
	for _, entry := range expired {
		_, _ = c.Meta.Remove(ctx, &metapb.RemoveRequest{Path: entry}) // if it stays, it stays expired
	}
	return nil
}

// judge reports whether own is among the entries, and all others have expired.
func judge(entries []*metapb.FileInfo, own string) (expired []string, alone bool) {
	var now time.Time
	for _, e := range entries {
		if e.Path == own {
			now, alone = time.Unix(e.CreatedUnix, 0), true
		}
	}
	for _, e := range entries {
		if now.Sub(time.Unix(e.CreatedUnix, 0)) > lockTime {
			expired = append(expired, e.Path)
		} else if e.Path != own {
			alone = false
		}
	}
	return expired, alone
}

// withdraw removes an entry, and lockFolder if that is empty then. An entry that cannot be removed
// expires.
func (c Cluster) withdraw(ctx context.Context, own string) {
	ctx, cancel := context.WithTimeout(ctx, c.CallTime)
	defer cancel()
	for _, folder := range []string{own, lockFolder} {
		_, _ = c.Meta.Remove(ctx, &metapb.RemoveRequest{Path: folder})
	}
}
