package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// stepTimeout only ends a step that hangs.
const stepTimeout = 10 * time.Minute

// soak is one run of the test.
type soak struct {
	options options
	rnd     *rand.Rand
	site    *site
	guests  []*guest
	luns    []*hypervisor
	done    map[string]int // completed steps by name
	packs   *conversions
	mirrors *mirrors
}

func (s *soak) run(ctx context.Context) error {
	s.site = &site{binary: s.options.binary, logs: s.options.dir, scratch: s.options.dir + "/memory", size: s.options.hosts}
	s.packs = newConversions(s.site, s.options.encoding)
	s.mirrors = &mirrors{site: s.site}
	steps := s.randomSteps
	if s.options.steps != "" {
		steps = s.listedSteps
	}
	return sequence(ctx, s.step("install", "", s.install), s.rotateAll, steps, s.step("audit", "", s.audit))
}

func (s *soak) install(ctx context.Context) error {
	if err := s.site.install(ctx); err != nil {
		return err
	}
	for i, name := range strings.Split(s.options.guests, ",") {
		g, err := newGuest(name, s.site.hosts[i%len(s.site.hosts)])
		if err != nil {
			return err
		}
		s.guests = append(s.guests, g)
	}
	s.luns = []*hypervisor{
		{site: s.site, volume: lunVolume, connect: connectISCSI, rnd: rand.New(rand.NewPCG(s.options.seed, 1))},
		{site: s.site, volume: namespaceVolume, connect: connectNVMe, rnd: rand.New(rand.NewPCG(s.options.seed, 2))},
	}
	return sequence(ctx, s.site.store(coldVolume, coldData), s.eachGuest((*guest).install),
		s.eachLUN((*hypervisor).create), s.site.startSubsystem, s.eachLUN((*hypervisor).start), s.backupCommand("init"), s.packs.prepare)
}

// randomSteps runs rounds of one fault each. One operation runs during the fault, and another
// while the cluster recovers.
func (s *soak) randomSteps(ctx context.Context) error {
	kinds := faults
	if s.options.permanent {
		kinds = permanentFaults
	}
	nextFault, nextOperation := deck(s.rnd, kinds), deck(s.rnd, operations)
	operate := func() action { return s.operation(nextOperation(), pick(s.rnd, s.guests)) }
	for round, start := 0, time.Now(); round < len(kinds) || time.Since(start) < s.options.duration; round++ {
		if err := sequence(ctx, s.rotateAll, s.convert, s.fault(nextFault(), operate()), operate(), s.settle); err != nil {
			return err
		}
	}
	return nil
}

// listedSteps runs the steps of the command line.
func (s *soak) listedSteps(ctx context.Context) error {
	var actions []action
	for entry := range strings.SplitSeq(s.options.steps, ",") {
		name, number, _ := strings.Cut(entry, ":")
		count, err := strconv.Atoi(cmp.Or(number, "1"))
		if known := operations[name] != nil || faultNamed(name) != nil; err != nil || !known {
			return fmt.Errorf("invalid step %q: choose from %v, %v and %v", entry, names(operations), names(faults), names(permanentFaults))
		}
		for range count {
			if faultNamed(name) != nil {
				actions = append(actions, s.convert, s.fault(name, s.awaitProgress), s.settle)
			} else {
				actions = append(actions, s.operation(name, pick(s.rnd, s.guests)))
			}
		}
	}
	return sequence(ctx, actions...)
}

// step returns an action that is logged, counted, and limited in time.
func (s *soak) step(name, detail string, do action) action {
	return func(ctx context.Context) error {
		log.Print(name, " ", detail)
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		if err := do(ctx); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		s.done[name]++
		return nil
	}
}

func (s *soak) operation(name string, g *guest) action {
	return s.step(name, g.volume, func(ctx context.Context) error { return operations[name](s, ctx, g) })
}

func (s *soak) fault(name string, meanwhile action) action {
	checked := func(ctx context.Context) error { return sequence(ctx, meanwhile, s.awaitLUNs, s.checkHealth) }
	return s.step(name, "", func(ctx context.Context) error { return faultNamed(name)(s, ctx, checked) })
}

func (s *soak) rotateAll(ctx context.Context) error {
	return s.eachGuest(func(g *guest, ctx context.Context) error { return s.operation("rotate", g)(ctx) })(ctx)
}

// settle waits until the cluster has healed, and checks that all daemons and guests still run.
func (s *soak) settle(ctx context.Context) error {
	return sequence(ctx, s.site.onAll((*host).checkDaemons), s.site.awaitHealthy, s.awaitProgress, s.awaitLUNs, s.checkHealth, s.packs.count)
}

// convert changes the encoding of one guest's volume, and of the archive. The conversion goes on
// during the next fault.
func (s *soak) convert(ctx context.Context) error {
	if len(s.packs.settings) == 0 {
		return nil
	}
	g := pick(s.rnd, s.guests)
	return s.step("convert", g.volume, func(ctx context.Context) error { return s.packs.advance(ctx, g.volume) })(ctx)
}

func (s *soak) awaitProgress(ctx context.Context) error {
	return s.eachGuest((*guest).awaitProgress)(ctx)
}

func (s *soak) eachGuest(do func(*guest, context.Context) error) action {
	return func(ctx context.Context) error {
		for _, g := range s.guests {
			if err := do(g, ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func (s *soak) awaitLUNs(ctx context.Context) error {
	return s.eachLUN((*hypervisor).awaitProgress)(ctx)
}

func (s *soak) eachLUN(do func(*hypervisor, context.Context) error) action {
	return func(ctx context.Context) error {
		for _, v := range s.luns {
			if err := do(v, ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func (s *soak) guestsOn(h *host) []*guest {
	return slices.DeleteFunc(slices.Clone(s.guests), func(g *guest) bool { return g.host != h })
}

// anyHost picks a running host. except may be nil.
func (s *soak) anyHost(except *host) *host {
	return pick(s.rnd, slices.DeleteFunc(s.site.running(), func(h *host) bool { return h == except }))
}

func pick[T any](rnd *rand.Rand, from []T) T { return from[rnd.IntN(len(from))] }

func names[T any](steps map[string]T) []string { return slices.Sorted(maps.Keys(steps)) }

// deck returns a function that draws names at random, each once before any is repeated.
func deck[T any](rnd *rand.Rand, steps map[string]T) func() string {
	var left []string
	return func() string {
		if len(left) == 0 {
			left = names(steps)
			rnd.Shuffle(len(left), func(i, j int) { left[i], left[j] = left[j], left[i] })
		}
		name := left[0]
		left = left[1:]
		return name
	}
}
