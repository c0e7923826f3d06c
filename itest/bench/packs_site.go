package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

const (
	conversionTimeout = 10 * time.Minute
	// Aging overwrites agingPercent of the blocks in each of agingSteps. That is one cycle of
	// repacking.
	agingPercent = 2
	agingSteps   = 7
)

// packSite is a cluster with two volumes of the same data. Its steps run in the order of
// packsSuite.
type packSite struct {
	*cluster.Cluster
	config
	coded, plain *contender
	first, peak  map[string]uint64 // resident memory by daemon
}

func newPackSite(ctx context.Context, c config, dir string) (*packSite, error) {
	cl, err := cluster.New(ctx, c.binary, dir, cluster.Options{Servers: packServers, Closed: c.password})
	if err != nil {
		return nil, err
	}
	return &packSite{Cluster: cl, config: c, first: map[string]uint64{}, peak: map[string]uint64{},
		coded: &contender{name: "4+2", uri: cl.NBD("coded")}, plain: &contender{name: "replicas", uri: cl.NBD("plain")}}, nil
}

func (s *packSite) run(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if _, err := s.Run(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

func (s *packSite) await(ctx context.Context, what string, reached func(views.Status) bool) error {
	return eventually.Within(ctx, conversionTimeout, 250*time.Millisecond, func(ctx context.Context) error {
		state, err := s.State(ctx)
		if err == nil && !reached(state) {
			err = fmt.Errorf("still waiting until %s: %v", what, state.Packing)
		}
		return errors.Join(err, s.sampleMemory())
	})
}

// awaitRest waits until the leader has seen the last change, and nothing is left to convert,
// move or rebuild.
func (s *packSite) awaitRest(ctx context.Context) error {
	const quietFor = 7 * time.Second // the leader looks every 5 s
	since := time.Now()
	return s.await(ctx, "the cluster is at rest", func(state views.Status) bool {
		if p := state.Packing; state.Chunks.Degraded+state.Recovery.Moving > 0 || p != nil && p.Pending+p.Hot+p.Degraded > 0 {
			since = time.Now()
		}
		return time.Since(since) > quietFor
	})
}

func (s *packSite) space() (int64, error) { return s.DiskUsage("store/chunks") }

func (s *packSite) fill(ctx context.Context) (err error) {
	for _, setting := range s.settings {
		err = errors.Join(err, s.run(ctx, "set-config "+setting))
	}
	err = errors.Join(err, s.run(ctx, fmt.Sprint("create plain -s ", s.size), fmt.Sprint("create coded -s ", s.size)))
	if err := errors.Join(err, workload.FillVolume(ctx, s.plain.uri, s.size), workload.FillVolume(ctx, s.coded.uri, s.size)); err != nil {
		return err
	}
	return s.awaitRest(ctx)
}

// guestIOPS reads the replicated volume while a condition holds, at most so many times.
func (s *packSite) guestIOPS(ctx context.Context, most int, while func(views.Status) bool) (mean float64, rounds int, err error) {
	for running := true; running && rounds < most; rounds++ {
		r, err := nbd.Load(s.plain.uri, packReads[0].pattern, s.time)
		state, stateErr := s.State(ctx)
		if err := errors.Join(err, stateErr, s.sampleMemory()); err != nil {
			return 0, 0, err
		}
		mean, running = mean+r.PerSecond(), while(state)
	}
	return mean / float64(rounds), rounds, nil
}

// beside measures a guest while the cluster is busy, and again after that work has ended.
func (s *packSite) beside(ctx context.Context, work string, busy func(views.Status) bool) error {
	if err := s.await(ctx, "the "+work+" begins", busy); err != nil {
		return err
	}
	during, rounds, err := s.guestIOPS(ctx, 3*s.rounds, busy)
	if err := errors.Join(err, s.awaitRest(ctx)); err != nil {
		return err
	}
	after, _, err := s.guestIOPS(ctx, rounds, func(views.Status) bool { return true })
	if err == nil {
		fmt.Printf("\nA guest during %v of a %s: %.2f of its %.0f IOPS afterward (floor 0.7)\n", time.Duration(rounds)*s.time, work, during/after, after)
	}
	return err
}

func (s *packSite) convert(ctx context.Context) error {
	if err := s.run(ctx, "set-attr coded encoding=4+2"); err != nil {
		return err
	}
	if err := s.beside(ctx, "conversion", func(state views.Status) bool { return state.Packing != nil && state.Packing.Pending > 0 }); err != nil {
		return err
	}
	ratio, err := s.codedRatio(ctx)
	if err == nil {
		fmt.Printf("Space of idle data: %.3f times the data (limit 1.55)\n", ratio)
	}
	return err
}

// codedRatio returns the space of the erasure-coded volume after conversion, relative to its data.
// It includes the overhead of the replicated one.
func (s *packSite) codedRatio(ctx context.Context) (float64, error) {
	if err := s.awaitRest(ctx); err != nil {
		return 0, err
	}
	all, err := s.space()
	return float64(all)/float64(s.size) - 3, err
}

func (s *packSite) compare(title string, benchmarks []benchmark, floors map[string]floor) error {
	var parts []part
	for _, p := range s.Processes() {
		if !p.Ended() {
			parts = append(parts, part{p.Name, p.PID()})
		}
	}
	s.coded.parts, s.plain.parts = parts, parts
	return measureAndPrint(s.config, title, benchmarks, []*contender{s.coded, s.plain}, floors)
}

func (s *packSite) read(context.Context) error {
	return s.compare("Reads over NBD, seven chunk servers", packReads, packFloors)
}

func (s *packSite) write(context.Context) error {
	return s.compare("Writes over NBD, six chunk servers", packWrites, packFloors)
}

// compress packs a system disk, and deletes it again.
func (s *packSite) compress(ctx context.Context) error {
	if s.image == "" {
		return nil
	}
	info, statErr := os.Stat(s.image)
	before, err := s.space()
	if err := errors.Join(statErr, err); err != nil {
		return err
	}
	if err := s.run(ctx, fmt.Sprint("create system -s ", info.Size())); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "nbdcopy", "--destination-is-zero", "--flush", s.image, s.NBD("system")).CombinedOutput(); err != nil {
		return fmt.Errorf("nbdcopy: %w: %s", err, out)
	}
	replicated, err := s.space()
	if err := errors.Join(err, s.run(ctx, "set-attr system encoding=4+2 compression=zstd"), s.awaitRest(ctx)); err != nil {
		return err
	}
	packed, err := s.space()
	if err != nil {
		return err
	}
	data := (replicated - before) / 3
	fmt.Printf("\nA system disk with %s, 4+2 and zstd: %.2f times the data (limit 1.0)\n", size.Format(uint64(data)), float64(packed-before)/float64(data))
	return s.run(ctx, "rm system --force")
}

// age overwrites random blocks, and lets the cluster come to rest after each step. With 100 writes
// a second per TiB, a chunk rests for minutes between two writes, so this is the same in less time.
func (s *packSite) age(ctx context.Context) error {
	if !s.only.MatchString("aging") {
		return nil
	}
	var ratios []float64
	for step := range uint64(agingSteps) {
		if err := workload.Scatter(s.coded.uri, s.size, int(s.size/4096*agingPercent/100), step); err != nil {
			return err
		}
		ratio, err := s.codedRatio(ctx)
		if err != nil {
			return err
		}
		ratios = append(ratios, ratio)
	}
	fmt.Printf("Space after each overwrite of %d %% of the blocks: %.2f; at most %.2f (limit 1.9)\n", agingPercent, ratios, slices.Max(ratios))
	return nil
}

func (s *packSite) degrade(ctx context.Context) error {
	s.CS[0].Kill()
	s.CS[1].Kill()
	err := s.await(ctx, "two servers are down", func(state views.Status) bool {
		return len(slices.DeleteFunc(state.CS, func(cs views.CS) bool { return cs.Status == "active" })) == 2
	})
	if err != nil {
		return err
	}
	return s.compare("Reads over NBD, two of the seven chunk servers down", packReads, degradedFloors)
}

// rebuild starts one of the two servers again, and removes the other.
func (s *packSite) rebuild(ctx context.Context) error {
	var down []views.CS
	err := errors.Join(s.StartCS(ctx, 0), s.await(ctx, "one server is down", func(state views.Status) bool {
		down = slices.DeleteFunc(state.CS, func(cs views.CS) bool { return cs.Status == "active" })
		return len(down) == 1
	}))
	if err != nil {
		return err
	}
	degraded := func(state views.Status) bool { return state.Packing.Degraded+state.Chunks.Degraded > 0 }
	if err := s.run(ctx, fmt.Sprint("rm-cs --force --yes ", down[0].ID)); err != nil {
		return err
	}
	return s.beside(ctx, "rebuild", degraded)
}

// sampleMemory notes the resident memory of the daemons. The first sample precedes all packing.
func (s *packSite) sampleMemory() error {
	for _, p := range s.Processes() {
		if p.Ended() {
			continue
		}
		u, err := p.Usage()
		if err != nil {
			return err
		}
		if s.first[p.Name] == 0 {
			s.first[p.Name] = u.RSS
		}
		s.peak[p.Name] = max(s.peak[p.Name], u.RSS)
	}
	return nil
}

func (s *packSite) printMemory() {
	fmt.Printf("\nResident memory before packing, and the most seen since (limit: 256 MB more)\n")
	for _, p := range s.Processes() {
		fmt.Printf("  %-8s %8s %8s\n", p.Name, size.Format(s.first[p.Name]), size.Format(s.peak[p.Name]))
	}
}
