package meta

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const scaleVolumes = 10_000

// BenchmarkManyFiles measures a metadata server that has scaleVolumes volumes and many small files
// in one directory: 50,000, or as many as PSTORAGE_BENCH_FILES says.
func BenchmarkManyFiles(b *testing.B) {
	files, err := strconv.Atoi(os.Getenv("PSTORAGE_BENCH_FILES"))
	if err != nil {
		files = 50_000
	}
	dir := filepath.Join(b.TempDir(), "mds")
	if err := Create(dir, CreateOptions{Cluster: "scale", Address: "127.0.0.1:0"}); err != nil {
		b.Fatal(err)
	}
	populateFiles(b, dir, files)
	debug.FreeOSMemory()
	anonymous, _ := resident(b)
	for b.Loop() {
		began := time.Now()
		s, err := Start(b.Context(), Config{Dir: dir})
		if err != nil {
			b.Fatal(err)
		}
		for !s.Leading() {
			time.Sleep(time.Millisecond)
		}
		b.ReportMetric(time.Since(began).Seconds(), "restart-s")
		measureCalls(b, s, files)
		measure(b, "snapshot", 1, func() error { return s.node.Snapshot() })
		debug.FreeOSMemory()
		after, mapped := resident(b)
		b.ReportMetric(float64(after-min(after, anonymous))/1e6, "MB-memory")
		b.ReportMetric(float64(mapped)/1e6, "MB-mapped")
		b.ReportMetric(float64(diskUse(b, dir))/1e6, "MB-disk")
		if err := s.Close(); err != nil {
			b.Fatal(err)
		}
	}
}

// measure reports the average time of a call.
func measure(b *testing.B, name string, times int, call func() error) {
	began := time.Now()
	for range times {
		if err := call(); err != nil {
			b.Fatal(name, ": ", err)
		}
	}
	b.ReportMetric(time.Since(began).Seconds()*1000/float64(times), name+"-ms")
}

func measureCalls(b *testing.B, s *Server, files int) {
	c, err := client.New([]string{s.ClientAddr()})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	ctx := b.Context()
	status := func() error {
		reply, err := c.Status(ctx, &metapb.StatusRequest{Clients: true})
		if err == nil && reply.Files != uint64(files+scaleVolumes) {
			err = fmt.Errorf("%d files", reply.Files)
		}
		return err
	}
	list := func(in *metapb.ListRequest) func() error {
		return func() error { _, err := c.List(ctx, in); return err }
	}
	measure(b, "first-status", 1, status)
	measure(b, "list-page", 10, list(&metapb.ListRequest{Path: "/small", Limit: 2000, After: "/small/4"}))
	measure(b, "list-volumes", 3, list(&metapb.ListRequest{Path: "/", Recursive: true, Volumes: true}))
	measure(b, "status", 100, status)
	measure(b, "lookup", 100, func() error { _, err := c.Lookup(ctx, &metapb.LookupRequest{Path: "/small/7"}); return err })
	measure(b, "set-attr", 1, func() error {
		_, err := c.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: "/", Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}})
		return err
	})
}

// populateFiles makes the directory's snapshot one of a state with so many files of 8 bytes.
func populateFiles(b *testing.B, dir string, files int) {
	m, err := fsm.New(filepath.Join(dir, machineFile))
	if err != nil {
		b.Fatal(err)
	}
	defer m.Close()
	p := &populator{b: b, m: m, index: 1}
	p.do(&fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: "scale", ClusterId: make([]byte, 16), Level: fsm.Level}}})
	small := p.do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: "/small", Directory: true}}}).(*fsm.File).ID
	p.many(files, func(i int) *fsmpb.Command {
		now := time.Now().UnixNano()
		return &fsmpb.Command{Command: &fsmpb.Command_MakeInode{MakeInode: &fsmpb.MakeInode{Folder: small, Name: strconv.Itoa(i),
			Posix: &fsmpb.Posix{Mode: 0o644, Accessed: now, Modified: now, Changed: now}}}}
	})
	p.many(files, func(i int) *fsmpb.Command {
		return &fsmpb.Command{Command: &fsmpb.Command_WriteContent{WriteContent: &fsmpb.WriteContent{Id: small + 1 + uint64(i),
			Revision: 1, Content: make([]byte, 8)}}}
	})
	p.many(scaleVolumes, func(i int) *fsmpb.Command {
		return &fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: fmt.Sprint("/v", i)}}}
	})
	p.snapshot(dir)
}

// many applies n commands in batches.
func (p *populator) many(n int, command func(i int) *fsmpb.Command) {
	for i := 0; i < n; {
		var logs []*raft.Log
		for ; i < n && len(logs) < scaleBatch; i++ {
			data, err := proto.Marshal(command(i))
			if err != nil {
				p.b.Fatal(err)
			}
			p.index++
			logs = append(logs, &raft.Log{Index: p.index, Term: 1, Type: raft.LogCommand, Data: data})
		}
		for _, result := range p.m.ApplyBatch(logs) {
			if err, failed := result.(error); failed {
				p.b.Fatal(err)
			}
		}
	}
}
