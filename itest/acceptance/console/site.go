package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

const (
	account, password = "anna", "a long password"
	diskSize          = "size=192m"
	mib               = 1 << 20
)

// places has the host and the rack of each chunk server.
var places = [][2]string{{"b1", "0.0.1"}, {"b1", "0.0.1"}, {"b2", "0.0.1"}, {"b2", "0.0.1"}, {"b3", "0.0.2"}, {"b4", "0.0.2"}}

// site is a cluster of four hosts with small disks, which can be filled. Like a browser, it keeps
// its first error.
type site struct {
	*cluster.Cluster
	ctx     context.Context
	err     error
	disks   []string
	clients []io.Closer
}

func (t Trial) newSite(ctx context.Context) (*site, error) {
	s := &site{ctx: ctx}
	var folders []string
	for i := range places {
		disk := filepath.Join(t.Dir, "disk"+strconv.Itoa(i+1))
		if err := errors.Join(os.Mkdir(disk, 0o700), syscall.Mount("tmpfs", disk, "tmpfs", 0, diskSize)); err != nil {
			return nil, errors.Join(fmt.Errorf("small disks need root: %w", err), s.close())
		}
		s.disks, folders = append(s.disks, disk), append(folders, filepath.Join(disk, "cs"))
	}
	s.Cluster, s.err = cluster.New(ctx, t.Binary, t.Dir, cluster.Options{MDS: 3, Servers: len(places),
		CSDirs: folders, Consoles: true, Targets: []string{"--fail-on-nospace=5m"}})
	for i, place := range places {
		s.do(func() (err error) {
			if _, err = s.CS[i].Stop(); err == nil {
				s.CS[i], err = s.Daemon(ctx, s.CS[i].Name, "csd", "-r", folders[i], "--host", place[0], "--location", place[1])
			}
			return err
		})
	}
	s.run("set-attr / failure-domain=host chunk-size=1M")
	s.do(func() error { _, err := s.RunWith(ctx, password, "console", "account-create", account); return err })
	if s.err != nil {
		return nil, s.close()
	}
	return s, nil
}

func (s *site) close() error {
	err := s.err
	for _, c := range s.clients {
		_ = c.Close()
	}
	if s.Cluster != nil {
		for _, p := range s.Processes() {
			p.Kill()
		}
	}
	for _, disk := range s.disks {
		err = errors.Join(err, syscall.Unmount(disk, syscall.MNT_DETACH))
	}
	return err
}

func (s *site) do(step func() error) {
	if s.err == nil {
		s.err = step()
	}
}

// run runs commands, and returns the output of the last one.
func (s *site) run(lines ...string) (out string) {
	for _, line := range lines {
		s.do(func() (err error) { out, err = s.Run(s.ctx, strings.Fields(line)...); return err })
	}
	return out
}

// write writes so many MiB to a volume in the background. The channel is closed when that has
// ended.
func (s *site) write(volume string, size int64) <-chan struct{} {
	done := make(chan struct{})
	c, err := nbd.Connect(s.NBD(volume))
	if s.err = errors.Join(s.err, err); err != nil {
		close(done)
		return done
	}
	s.clients = append(s.clients, c)
	go func() {
		defer close(done)
		defer c.Close()
		data := []byte(strings.Repeat("data", mib/4))
		for at := int64(0); at < size && c.Write(data, at*mib) == nil; at++ {
		}
	}()
	return done
}

// furnish gives the cluster what those of users have: volumes, a tree of snapshots, and a target
// that initiators are logged in to.
func (s *site) furnish() {
	s.run("create db -s 100M", "create mail -s 2T", "create web -s 40G", "mkdir backups", "create backups/laptop -s 500G")
	<-s.write("db", 24)
	s.run("snapshot create db --name installed --protected", "snapshot create db --name before-upgrade",
		"snapshot create db --name upgraded", "snapshot create db --name broken",
		"snapshot switch db@before-upgrade -y", "snapshot create db --name second-try", "clone db@upgraded db-test", "snapshot schedule db hourly=24 daily=7",
		"nbd export backups/laptop --as laptop --to 10.0.0.0/24")
	<-s.write("db", 16)
	var portals []string
	for range 2 {
		s.do(func() error {
			port, err := ports.Free()
			portals = append(portals, "127.0.0.1:"+strconv.Itoa(port))
			return err
		})
	}
	s.do(func() error { _, err := s.RunWith(s.ctx, password, "iscsi", "account-create", "-u", "esx"); return err })
	s.run("iscsi create -n vmware -u esx -a "+strings.Join(portals, " -a "), "iscsi lun-add -t vmware -l 1 -s 4T", "iscsi start -t vmware")
	for i, portal := range append(portals, portals...)[:min(3, 2*len(portals))] {
		s.do(func() error {
			session, err := iscsi.Login(s.ctx, portal, iscsi.Options{Initiator: fmt.Sprintf("iqn.1998-01.com.example:esx%d", i/2+1), ISID: byte(i),
				Target: "iqn.2014-04.com.pstorage:vmware", User: "esx", Secret: password})
			if err == nil {
				s.clients = append(s.clients, session)
			}
			return err
		})
	}
}

// createVolumes makes volumes with these numbers, as a script would.
func createVolumes(ctx context.Context, c *cluster.Cluster, from, to int) error {
	meta, err := client.New([]string{strings.TrimPrefix(c.MDS[0].URL("mds "), "mds ")})
	if err != nil {
		return err
	}
	defer meta.Close()
	var group errgroup.Group
	group.SetLimit(64)
	for i := from; i < to; i++ {
		group.Go(func() error {
			_, err := meta.Create(ctx, &metapb.CreateRequest{Path: fmt.Sprintf("/vm-%d-disk-%d", 100+i/2, i%2), Size: uint64(1+i*7%50) << 33})
			return err
		})
	}
	return group.Wait()
}
