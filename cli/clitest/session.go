package clitest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/cli"
	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

func (s *Session) Must(args ...string) Result {
	s.t.Helper()
	r := s.Run("", args...)
	if r.Code != cmdutil.ExitOK {
		s.t.Fatalf("%q: exit %d, %s", args, r.Code, r.Err)
	}
	return r
}

// Put writes a file below the session's root.
func (s *Session) Put(name, text string) {
	s.t.Helper()
	name = filepath.Join(s.Root, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
}

// Text returns a file below the session's root; empty: there is none.
func (s *Session) Text(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.Root, name))
	return string(text)
}

// SetQuota stores the quota. 4 GiB are in use.
func (f *FakeMeta) SetQuota(_ context.Context, r *metapb.SetQuotaRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err != nil {
		return nil, err
	}
	if !file.Directory {
		return nil, status.Error(codes.InvalidArgument, r.Path+" is not a directory: invalid")
	}
	if file.Quotas = nil; r.Limit > 0 {
		file.Quotas = []*metapb.Quota{{Path: r.Path, Limit: r.Limit, Used: 4 << 30}, {Path: "/", Limit: 1 << 40, Used: 6 << 30}}
	}
	return file, nil
}

var update = flag.Bool("update", false, "rewrite the golden files")

// FakeMeta is a namespace in memory.
type FakeMeta struct {
	Conditions []*metapb.Condition
	metapb.MetaClient
	Files map[string]*metapb.FileInfo
	Err   error

	Servers []*metapb.Server
	Mds     []*metapb.Mds
	Removed []metapb.RemoveServersRequest_Action
	Checked func() // called after each answer about what would be removed
	Empty   bool   // the servers hold nothing
	Snaps   fakeSnapshots
	exports []*metapb.Export
	Looked  func(*metapb.FileInfo) // called before each answer to Lookup
	cloning sync.Mutex
}

// RemoveServers drops inactive servers at once, and the others before the next Status.
func (f *FakeMeta) RemoveServers(_ context.Context, r *metapb.RemoveServersRequest, _ ...grpc.CallOption) (*metapb.RemoveServersReply, error) {
	out := &metapb.RemoveServersReply{}
	f.Removed = append(f.Removed, r.Action)
	for _, id := range r.Ids {
		i := slices.IndexFunc(f.Servers, func(s *metapb.Server) bool { return s.Id == id })
		if i < 0 {
			return nil, status.Error(codes.NotFound, "chunk server 7: no such chunk server")
		}
		out.Servers = append(out.Servers, &metapb.Removal{Id: id, Replicas: 40, Degraded: 39, Lost: 1, State: f.Servers[i].State})
		f.Servers[i].Releasing = r.Action == metapb.RemoveServersRequest_RELEASE
	}
	for _, s := range out.Servers {
		if f.Empty {
			s.Replicas, s.Degraded, s.Lost = 0, 0, 0
		}
	}
	if r.Action == metapb.RemoveServersRequest_CHECK && f.Checked != nil {
		f.Checked()
	}
	return out, f.Err
}

func NewFakeMeta() *FakeMeta {
	return &FakeMeta{Files: map[string]*metapb.FileInfo{}}
}

func (f *FakeMeta) Close() error { return nil }

func (f *FakeMeta) Create(_ context.Context, r *metapb.CreateRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	if f.Files[r.Path] != nil {
		return nil, status.Error(codes.AlreadyExists, "exists")
	}
	effective := &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 2, FailureDomain: "host", ChunkSize: 64 << 20}
	merge(effective, r.Attributes)
	f.Files[r.Path] = &metapb.FileInfo{Path: r.Path, Id: uint64(len(f.Files) + 1), Size: r.Size,
		Directory: r.Directory, Own: r.Attributes, Effective: effective, Clean: true,
		Incoming: r.Incoming}
	return f.Files[r.Path], f.Err
}

func merge(into, from *metapb.Attributes) {
	if from.GetReplicasNorm() != 0 {
		into.ReplicasNorm, into.ReplicasMin = from.ReplicasNorm, from.ReplicasMin
	}
	if from.GetFailureDomain() != "" {
		into.FailureDomain = from.FailureDomain
	}
	if from.GetChunkSize() != 0 {
		into.ChunkSize = from.ChunkSize
	}
	if from.GetTier() != 0 {
		into.Tier = from.Tier
	}
}

func (f *FakeMeta) find(path string) (*metapb.FileInfo, error) {
	if f.Err != nil {
		return nil, f.Err
	}
	if file := f.Files[path]; file != nil {
		return file, nil
	}
	return nil, status.Error(codes.NotFound, path)
}

func (f *FakeMeta) Lookup(_ context.Context, r *metapb.LookupRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err == nil && f.Looked != nil {
		f.Looked(file)
	}
	return file, err
}

// Open grants no lease.
func (f *FakeMeta) Open(context.Context, *metapb.OpenRequest, ...grpc.CallOption) (*metapb.OpenReply, error) {
	return nil, status.Error(codes.Unavailable, "no leader")
}

func (f *FakeMeta) Remove(_ context.Context, r *metapb.RemoveRequest, _ ...grpc.CallOption) (*metapb.RemoveReply, error) {
	file, err := f.find(r.Path)
	if err != nil {
		return nil, err
	}
	if r.Identity != 0 && r.Identity != file.Identity {
		return nil, status.Error(codes.NotFound, "it is another volume by now")
	}
	if file.Holder != "" && !r.Force {
		return nil, status.Error(codes.FailedPrecondition, "a client has it open")
	}
	delete(f.Files, r.Path)
	return &metapb.RemoveReply{}, nil
}

func (f *FakeMeta) Resize(_ context.Context, r *metapb.ResizeRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err != nil {
		return nil, err
	}
	file.Size = r.Size
	return file, nil
}

func (f *FakeMeta) SetAttributes(_ context.Context, r *metapb.SetAttributesRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err != nil {
		return nil, err
	}
	merge(file.Effective, r.Attributes)
	if file.Own != nil {
		merge(file.Own, r.Attributes)
	}
	return file, nil
}

func (f *FakeMeta) List(_ context.Context, r *metapb.ListRequest, _ ...grpc.CallOption) (*metapb.ListReply, error) {
	reply := &metapb.ListReply{}
	for _, file := range f.Files {
		if strings.HasPrefix(file.Path, strings.TrimSuffix(r.Path, "/")+"/") {
			reply.Files = append(reply.Files, file)
		}
	}
	sort.Slice(reply.Files, func(i, j int) bool { return reply.Files[i].Path < reply.Files[j].Path })
	return reply, f.Err
}

func (f *FakeMeta) Status(context.Context, *metapb.StatusRequest, ...grpc.CallOption) (*metapb.StatusReply, error) {
	out := &metapb.StatusReply{Cluster: "pcs1", Files: uint64(len(f.Files)), Mds: f.Mds, Conditions: f.Conditions}
	if len(f.Conditions) > 0 {
		out.Health = f.Conditions[0].Severity
	}
	for _, s := range f.Servers {
		if s.Releasing {
			s.State, s.Releasing = metapb.Server_DROPPED, false
		}
		out.Servers = append(out.Servers, s)
	}
	return out, f.Err
}

func (f *FakeMeta) SetConfig(_ context.Context, r *metapb.SetConfigRequest, _ ...grpc.CallOption) (*metapb.SetConfigReply, error) {
	out := map[string]string{"mds.wd.offline_tout": "5min", "mds.alloc.fill_margin": "5"}
	for name, value := range r.Set {
		if _, known := out[name]; !known {
			return nil, status.Error(codes.InvalidArgument, name+": no such parameter")
		}
		out[name] = value
	}
	return &metapb.SetConfigReply{Config: out, Notes: map[string]string{"mds.wd.offline_tout": "it has no effect"}}, f.Err
}

// Session runs command lines one after another against one fake cluster.
type Session struct {
	t       *testing.T
	Meta    *FakeMeta
	Targets *fakeTargets
	HA      *FakeHA
	Root    string
	Tty     bool
	There   string // address of a metadata server that answers

	// Cluster replaces the fakes if it is set.
	Cluster *admintest.Cluster

	networks networks.Texts // of the cluster
}

type Result struct {
	Code     int
	Out, Err string
}

// Record adds a command line and its output, as a terminal shows them.
func (r Result) Record(transcript *strings.Builder, line string) {
	fmt.Fprintf(transcript, "$ %s\n%s%s", line, r.Out, r.Err)
	if r.Code != 0 {
		fmt.Fprintf(transcript, "[exit %d]\n", r.Code)
	}
}

func NewSession(t *testing.T) *Session {
	return &Session{t: t, Meta: NewFakeMeta(), Targets: newFakeTargets(), HA: newFakeHA(), Root: t.TempDir()}
}

// OnCluster returns a session with a real cluster of that many chunk servers.
func OnCluster(t *testing.T, chunkServers int) *Session {
	return &Session{t: t, Cluster: admintest.Start(t, chunkServers), Root: t.TempDir()}
}

func (s *Session) Run(input string, args ...string) Result {
	s.t.Helper()
	var out, errs bytes.Buffer
	passwords := strings.Split(input, "\n")
	env := &cmdutil.Env{
		In: strings.NewReader(input), Out: &out, Err: &errs, Interactive: s.Tty,
		Getenv: func(name string) string {
			return map[string]string{"PSTORAGE_ROOT": s.Root, "HOME": s.Root}[name]
		},
		ReadPassword: func() ([]byte, error) {
			if len(passwords) == 0 {
				return nil, io.EOF
			}
			next := passwords[0]
			passwords = passwords[1:]
			return []byte(next), nil
		},
		Answers: func(_ context.Context, address string) bool { return address == s.There },
		Dial: func(options ...client.Option) (*admin.Conn, error) {
			if s.Cluster != nil {
				return s.Cluster.Dial(options...)
			}
			return &admin.Conn{Meta: s.Meta, Targets: s.Targets, HA: s.HA, Automation: noTenants{}}, nil
		},
		Networks: func() networks.Texts { return s.networks },
	}
	code := cli.Run(context.Background(), env, args)
	return Result{code, out.String(), errs.String()}
}

func Golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs (go test -update rewrites it).\ngot:\n%s\nwant:\n%s", path, got, want)
	}
}

// Space knows no estimates, like an older leader.
func (*FakeMeta) Space(context.Context, *metapb.SpaceRequest, ...grpc.CallOption) (*metapb.SpaceReply, error) {
	return &metapb.SpaceReply{}, nil
}

// ListClaims implements metapb.MetaClient. No client has a claim.
func (f *FakeMeta) ListClaims(context.Context, *metapb.ListClaimsRequest, ...grpc.CallOption) (*metapb.Claims, error) {
	return &metapb.Claims{}, nil
}

// Members reports the newest metadata level.
func (m *FakeMeta) Members(context.Context, *metapb.MembersRequest, ...grpc.CallOption) (*metapb.MembersReply, error) {
	return &metapb.MembersReply{Level: fsm.Level}, nil
}
