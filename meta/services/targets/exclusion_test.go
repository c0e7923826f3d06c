package targets

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// mountedFile is a file that a mount has open.
type mountedFile struct {
	r      *registry
	client *metapb.Client
	state  *metapb.OpenState
}

func (r *registry) inMount(path string) *mountedFile {
	f := ok[*metapb.FileInfo](r)(r.cluster.Leader().Lookup(background, &metapb.LookupRequest{Path: path}))
	return &mountedFile{r, &metapb.Client{Id: []byte("0123456789abcdef"), Host: "desk", Mount: true},
		&metapb.OpenState{Id: f.Id, Mode: metapb.OpenState_READ}}
}

func (f *mountedFile) openForWriting() error {
	f.state.Sequence++
	f.state.ReadOnly = false
	_, err := f.r.cluster.Leader().OpenInode(background, &metapb.OpenInodeRequest{Client: f.client, State: f.state, Write: true})
	return err
}

func (f *mountedFile) report(readOnly bool) {
	f.state.Sequence++
	f.state.ReadOnly = readOnly
	_, err := f.r.cluster.Leader().RenewOpens(background, &metapb.RenewOpensRequest{Client: f.client, States: []*metapb.OpenState{f.state}})
	f.r.want(codes.OK, err)
}

// startLater returns when the start has ended or waits.
func (r *registry) startLater() <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t"})
		result <- err
	}()
	synctest.Wait()
	return result
}

func TestATargetDoesNotStartUnderAWriter(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "node-a")
		f := r.inMount("/iscsi/t/1")
		r.want(codes.OK, f.openForWriting())
		err := <-r.startLater()
		if r.want(codes.FailedPrecondition, err); err != nil && !strings.Contains(err.Error(), "in a mount on host desk") {
			t.Error(err)
		}
		r.want(codes.OK, f.openForWriting())

		started := r.startLater()
		r.want(codes.FailedPrecondition, f.openForWriting())
		f.report(true)
		r.want(codes.OK, <-started)
		r.want(codes.FailedPrecondition, f.openForWriting())
	})
}

func TestANewLeaderHearsFromMountsBeforeATargetStarts(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "node-a")
		f := r.inMount("/iscsi/t/1")
		r.want(codes.OK, f.openForWriting())
		r.lead()
		started := r.startLater()
		time.Sleep(leader.RenewEvery)
		f.report(false)
		r.want(codes.FailedPrecondition, <-started)
		time.Sleep(leader.LeaseTime) // the mount has died
		r.start("t")
	})
}

func TestAStartedTargetGetsNoLUNThatAMountCanWrite(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.node('a')
		n.anyVolume = true
		n.sync()
		r.create("t", "10.0.0.1", n.host)
		r.start("t")
		r.cluster.Create("/v", 1, 1)
		ok[*metapb.FileInfo](r)(r.cluster.Leader().Create(background, &metapb.CreateRequest{Path: "/vm", Directory: true}))
		r.cluster.Create("/vm/DiskDescriptor.xml", 1, 1)
		r.cluster.Create("/vm/root.hds", 1, 1)
		for path, in := range map[string]*targetpb.AddLunRequest{
			"/v":           {Name: "t", Number: 2, Volume: "/v"},
			"/vm/root.hds": {Name: "t", Number: 3, Size: 1 << 30, Disk: "/vm/DiskDescriptor.xml"},
		} {
			f := r.inMount(path)
			r.want(codes.OK, f.openForWriting())
			n.sync()
			_, err := r.AddLun(background, in)
			r.want(codes.FailedPrecondition, err)
			f.report(true)
			n.sync()
			ok[*targetpb.Target](r)(r.AddLun(background, in))
		}
	})
}
