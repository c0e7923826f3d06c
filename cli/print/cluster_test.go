package print_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/cli/print"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// diskScene has a volume with three replicas on the hosts a, b and c. The chunk server on c has
// just stopped.
type diskScene struct {
	*metatest.Cluster
	t       *testing.T
	servers []*metatest.Server
	file    uint64
}

func playDisk(t *testing.T, script func(s diskScene)) {
	synctest.Test(t, func(t *testing.T) {
		s := diskScene{Cluster: metatest.New(t), t: t}
		defer s.Close()
		s.Lead()
		for _, host := range []string{"a", "b", "c"} {
			s.servers = append(s.servers, s.Add(host))
		}
		time.Sleep(time.Second)
		s.Create("/f", 3, 2)
		v := s.Client('a', 1).Open("/f")
		v.Allocate(1)
		v.Reconcile()
		s.file = v.File
		ok(s.Leader().CloseFile(t.Context(), &metapb.CloseFileRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Clean: true}))
		time.Sleep(2 * time.Second)
		s.servers[2].Stop()
		synctest.Wait()
		script(s)
	})
}

func (s diskScene) report(in *metapb.ReportDisksRequest) {
	ok(leader.Disks(s.Leader()).ReportDisks(s.t.Context(), in))
}

// fail reports the disk sdb of a server, and its failure.
func (s diskScene) fail(server *metatest.Server) {
	disk := &metapb.Disk{Name: "sdb", Model: "M1", Serial: "S1", Uses: []*metapb.DiskUse{{Kind: "chunks", Server: uint64(server.ID)}}}
	s.report(&metapb.ReportDisksRequest{Host: server.Host, Daemon: "csd", Disks: []*metapb.Disk{disk}})
	ok(s.Leader().Starting(s.t.Context(), &metapb.StartingRequest{Id: server.ID, ClusterId: metatest.ClusterID,
		DiskFault: &metapb.DiskFault{Reason: "/d1/cs: input/output error"}}))
}

// wantHeadline checks the first problem of stat and of the console, and returns the console's.
func (s diskScene) wantHeadline(cause, effect, command string) view.Headline {
	s.t.Helper()
	time.Sleep(10 * time.Second)
	status := views.NewStatus(ok(s.Leader().Status(s.t.Context(), &metapb.StatusRequest{})))
	health, _ := print.Summary(status, false)
	lines := views.Map(health, func(l print.Line) string { return l.Text })
	text := strings.Join(lines, "\n")
	s.t.Log("\n" + text)
	if !strings.HasSuffix(lines[1], cause) || !strings.Contains(text, effect) || !strings.Contains(text, command) ||
		!strings.Contains(text, "See docs/troubleshooting/replace-disk.md") {
		s.t.Errorf("stat does not begin with %q, or lacks %q, %q or the runbook", cause, effect, command)
	}
	h := view.NewHeadline(&status)
	effects := strings.Join(views.Map(h.Problem.Effects, views.Condition.Text), " ")
	if h.Problem.Text() != cause || !strings.Contains(effects, effect) || !strings.Contains(h.Problem.Remedies()[0], command) {
		s.t.Errorf("the console's headline is %+v", h.Problem)
	}
	if d := view.NewDisks(&status, true)[0]; !d.HasFailed() || !strings.Contains(command, strings.Join(d.Replace()[:3], " ")) {
		s.t.Errorf("the console's first disk is %+v", d)
	}
	return h
}

func TestAFailedDiskIsTheHeadline(t *testing.T) {
	playDisk(t, func(s diskScene) {
		const failed = "Chunk server 1027 on host c has a failed disk, sdb (M1, serial S1): /d1/cs: input/output error. "
		const offline, replace = "Chunk server 1027 on host c is offline", `"pstorage disk replace 1027 DEVICE"`
		s.fail(s.servers[2])
		if h := s.wantHeadline(failed+"All data is available, with reduced redundancy.", offline, replace); len(h.Others) > 0 {
			s.t.Errorf("other problems: %+v", h.Others)
		}
		spare := s.Add("d")
		s.Within(5*time.Minute, "the rebuild ends", func() bool { return s.Insync(s.file, 1, s.servers[0].ID, s.servers[1].ID, spare.ID) })
		s.wantHeadline(failed+"All data is available, and no replicas are missing.", offline, replace)
	})
}

func TestAFailedDiskMustBeKeptWhileDataIsUnavailable(t *testing.T) {
	playDisk(t, func(s diskScene) {
		s.servers[0].Stop()
		s.servers[1].Stop()
		synctest.Wait()
		s.fail(s.servers[0])
		s.wantHeadline("Chunk server 1025 on host a has a failed disk, sdb (M1, serial S1): /d1/cs: input/output error. "+
			"Some data is unavailable, so keep the disk, which may have its only replicas.", "Chunk server 1025 on host a is offline", "disk replace 1025")
	})
}

func TestADiskThatIsMissingAtBootIsTheHeadline(t *testing.T) {
	playDisk(t, func(s diskScene) {
		disk := &metapb.UnmountedDisk{Mount: "/d1", Reason: "it is missing", Uses: []*metapb.DiskUse{{Kind: "chunks", Server: 1027}}}
		s.report(&metapb.ReportDisksRequest{Host: "c", Daemon: "unlock", Unmounted: []*metapb.UnmountedDisk{disk}})
		s.wantHeadline("Disk c:/d1: cannot be mounted: it is missing (chunk server 1027). All data is available, with reduced redundancy.",
			"Chunk server 1027 on host c is down", `"pstorage disk replace 1027 DEVICE"`)
	})
}
