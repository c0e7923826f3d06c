package main

import (
	"slices"
	"strings"
	"time"

	"pstorage/itest/harness/releases"
)

// A stage is a set of tests that may share the machine.
type stage struct {
	name     string
	packages func(dir string) bool
	// tests selects tests, each of which gets its own process. If it is nil, each package has one.
	tests func(name string) bool
	// omits selects the tests that the process of a package leaves out.
	omits func(name string) bool
	// selection narrows the stage to some of its tests. If it is nil, all of them run.
	selection func(*runner) (selection, error)
	build     build
	flags     []string // for the test programs
	// short stages pass -test.short, and keep their files in memory if possible.
	short bool
	// slow stages are short ones that also run the slow tests.
	slow bool
	// onlyGo stages have no program but go in their PATH, as on a new machine.
	onlyGo bool
	// product is the build of the pstorage binary, if the tests start it.
	product *build
	// version is the release whose tests the stage runs in place of today's.
	version string
	// env has the defaults of further environment variables.
	env []string
	// budget is how long the tests may take on two cores, without compiling, for CI to end in time.
	budget time.Duration
}

var (
	// With two processors, a simulation spends a third of its time waking threads.
	oneProcessor = []string{"-test.cpu=1"}
	// The race detector can crash when two processors fire timers of one synctest bubble at once.
	// With one processor it still sees unsynchronized accesses.
	raceFlags = []string{"-test.cpu=1", "-test.parallel=4"}
	e2eFlags  = []string{"-test.parallel=3"}
	// patient lets a test run many seeds, or many times.
	patient = []string{"-test.timeout=2h"}
)

// The tiers of CI. They compile the product only twice: for tests, and for the race detector.
var (
	short = []stage{
		{name: "short-core", packages: isCore, short: true, onlyGo: true, budget: 100 * time.Second},
		{name: "short-sim", packages: under("itest/sim"), tests: everyTest, flags: oneProcessor,
			short: true, onlyGo: true, budget: 30 * time.Second},
		{name: "smoke", packages: under("itest/smoke"), short: true, onlyGo: true, product: &testBuild},
	}
	other = []stage{{name: "short-other", packages: isOther, short: true, onlyGo: true, budget: 2 * time.Minute}}
	ci    = []stage{
		{name: "ci-race", packages: isDataPath, build: raceBuild, flags: raceFlags, short: true, budget: 2 * time.Minute},
		{name: "ci-sim", packages: not(isEndToEnd), tests: everyTest, selection: listedForCI, flags: oneProcessor,
			env: []string{"SEEDS=1"}, budget: 90 * time.Second},
		{name: "ci-programs", packages: isEndToEnd, tests: buildsProgram, selection: listedForCI, product: &testBuild},
		{name: "ci-e2e", packages: isEndToEnd, omits: buildsProgram, selection: listedForCI, flags: e2eFlags,
			product: &testBuild, budget: 3 * time.Minute},
	}
)

// A part is a tier that belongs to the long one, and takes less than 30 minutes.
type part struct {
	name   string
	stages []stage
}

// parts has every test at full size, and the end-to-end tests with the binary as it is shipped.
var parts = []part{
	{"unit", []stage{{name: "unit", packages: isUnit}}},
	{"race", []stage{{name: "race", packages: isConcurrent, build: raceBuild, flags: raceFlags, short: true}}},
	{"sim", []stage{{name: "sim", packages: under("itest/sim"), tests: everyTest, flags: oneProcessor}}},
	{"model", []stage{{name: "model", packages: under("itest/model"), tests: everyTest, flags: oneProcessor}}},
	{"e2e", endToEnd("e2e", isMainSuite)},
	{"e2e-suites", endToEnd("e2e-suites", isFurtherSuite)},
	{"upgrade", endToEnd("upgrade", isUpgrade)},
	{"compat", []stage{
		{name: "apidiff", packages: isUpgrade, tests: comparesAPI, product: &shippedBuild},
		testsOf(releases.Previous, "compat", isMainSuite),
	}},
	{"compat-suites", []stage{testsOf(releases.Previous, "compat-suites", isFurtherSuite)}},
	{"arm64", arm64},
}

// changed repeats the new and changed tests of a branch, to find flaky ones.
var changed = []stage{
	{name: "changed-unit", packages: isUnit, selection: changedTests, flags: append(patient, "-test.count=20")},
	{name: "changed-sim", packages: isSimulation, tests: everyTest, selection: changedTests,
		flags: slices.Concat(patient, oneProcessor, []string{"-test.count=5"})},
	{name: "changed-e2e", packages: isEndToEnd, selection: changedTests, product: &testBuild,
		flags: slices.Concat(patient, e2eFlags, []string{"-test.count=5"})},
}

// tiers returns the stages of each tier.
func tiers() map[string][]stage {
	all := map[string][]stage{
		"short":   short,
		"other":   other,
		"ci":      ci,
		"changed": changed,
		"seeds": {{name: "seeds", packages: not(isEndToEnd), tests: everyTest, selection: listedForCI,
			flags: slices.Concat(patient, oneProcessor)}},
		"race-all": {{name: "race-all", packages: not(under("itest")), build: raceBuild, flags: raceFlags, short: true, slow: true}},
	}
	for _, p := range parts {
		all[p.name] = p.stages
		all["all"] = append(all["all"], p.stages...)
	}
	return all
}

// endToEnd returns the stages that first compile what some end-to-end tests run, and then run them.
func endToEnd(name string, packages func(string) bool) []stage {
	runsElsewhere := func(test string) bool { return buildsProgram(test) || comparesAPI(test) }
	return []stage{
		{name: name + "-programs", packages: packages, tests: buildsProgram, product: &shippedBuild},
		{name: name, packages: packages, omits: runsElsewhere, flags: e2eFlags, product: &shippedBuild},
	}
}

var (
	isSimulation = under("itest/sim", "itest/model")
	isEndToEnd   = under("itest/e2e", "itest/harness", "itest/smoke")
	isUpgrade    = under("itest/e2e/upgrade")
	isConcurrent = under("blockstore", "cs", "target", "ha", "meta/leader", "meta/chunks/sessions", "meta/internal")
	// isCore selects the packages that store and serve data, and the linter. Compiling and linking the
	// tests of all others would almost double the time of a first make test.
	isCore = under("blockstore", "cs", "meta/chunks", "meta/fsm", "meta/leader", "meta/raft", "meta/snapshots", "ploop", "target", "itest/lint")
)

// isUnit takes all remaining packages, so that a new one cannot be left out.
func isUnit(dir string) bool { return !isSimulation(dir) && !isEndToEnd(dir) }

func isOther(dir string) bool { return isUnit(dir) && !isCore(dir) }

// isDataPath selects the packages in which goroutines share the requests of clients.
func isDataPath(dir string) bool {
	return dir == "cs" || under("blockstore", "cs/journal", "cs/store", "cs/wire",
		"target/forward", "target/internal", "target/iscsi", "target/nbd", "target/scsi", "target/vhost")(dir)
}

func isMainSuite(dir string) bool { return dir == "itest/e2e" || dir == "itest/smoke" }

func isFurtherSuite(dir string) bool { return isEndToEnd(dir) && !isMainSuite(dir) && !isUpgrade(dir) }

func everyTest(string) bool { return true }

// buildsProgram selects the tests that compile what other tests run, such as an old release.
func buildsProgram(test string) bool { return strings.HasPrefix(test, "TestBuild") }

func comparesAPI(test string) bool { return test == "TestTheLibraryIsCompatibleWithTheRelease" }

func under(roots ...string) func(string) bool {
	return func(dir string) bool {
		return slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(dir+"/", root+"/") })
	}
}

func not(selects func(string) bool) func(string) bool {
	return func(dir string) bool { return !selects(dir) }
}
