package main

import (
	"slices"
	"strings"
	"time"
)

// A stage is a set of tests that may share the machine.
type stage struct {
	name     string
	packages func(dir string) bool
	// tests selects tests, each of which gets its own process. If it is nil, each package has one.
	tests func(test) bool
	build build
	flags []string // for the test programs
	// short stages pass -test.short, and keep their files in memory if possible.
	short bool
	// slow stages are short ones that also run the slow tests, even those of the release tier.
	slow bool
	// onlyGo stages have no program but go in their PATH, as on a new machine.
	onlyGo bool
	// daemons is set if the tests start the pstorage binary.
	daemons bool
	// product is the build of that binary, if it is for another processor.
	product *build
	// follows lists the short stages that run the same tests, or some of them.
	follows []string
	// release stages run the tests that all others leave out.
	release bool
	// version is the release whose tests the stage runs in place of today's.
	version string
	// budget is how long the tests may take on two 2 GHz cores, without compiling, for CI to end
	// within 40 minutes.
	budget time.Duration
}

var (
	// With two processors, a simulation spends a third of its time waking threads.
	oneProcessor = []string{"-test.cpu=1"}
	// In Go 1.26, the race detector crashes when two processors fire timers of one synctest bubble at
	// once. With one processor it still sees unsynchronized accesses.
	raceFlags = []string{"-test.cpu=1", "-test.parallel=4"}
)

var (
	unit        = stage{name: "unit", packages: isUnit, follows: []string{"short-core", "short-other"}, budget: 7 * time.Minute}
	sim         = stage{name: "sim", packages: isSimulation, tests: everyTest, flags: oneProcessor, follows: []string{"short-sim"}, budget: 5 * time.Minute}
	plantedBugs = stage{name: "planted-bugs", packages: not(under("itest/model")), tests: plantsBugs, build: plantedBuild,
		flags: oneProcessor, budget: 30 * time.Second}
	e2ePrograms = stage{name: "e2e-programs", packages: isEndToEnd, tests: buildsProgram, daemons: true}
	e2e         = stage{name: "e2e", packages: isEndToEnd, flags: []string{"-test.parallel=3"}, daemons: true,
		follows: []string{"smoke"}, budget: 11 * time.Minute}
)

// quickCompat is what CI runs of the tests of 0.4: the examples of its manual, and the commands
// whose output and exit codes scripts depend on.
var quickCompat = testsOf("0.4", "TestTheManualsExamplesWork", "TestBadInputIsAUsageErrorThatSaysWhy", "TestClusterOutOfReachHasItsOwnExitCode",
	"TestIncrementsGoOnAfterASwitch", "TestAVolumeSwitchedToASnapshotIsWhatItWas", "TestAnExistingVolumeIsALUNForAWhile",
	"TestExportsDecideWhoGetsWhat", "TestFrontEndsServeDisksInACluster")

var tiers = map[string][]stage{
	"short": {
		{name: "short-core", packages: isCore, short: true, onlyGo: true, budget: 60 * time.Second},
		{name: "short-sim", packages: under("itest/sim"), tests: everyTest, flags: oneProcessor, short: true, onlyGo: true, budget: 30 * time.Second},
		{name: "smoke", packages: under("itest/smoke"), short: true, onlyGo: true, daemons: true},
	},
	"other":    {{name: "short-other", packages: isOther, short: true, onlyGo: true, budget: 100 * time.Second}},
	"unit":     {unit},
	"sim":      {sim, plantedBugs},
	"e2e":      {e2ePrograms, e2e, quickCompat},
	"race":     {{name: "race", packages: isConcurrent, build: raceBuild, flags: raceFlags, short: true, budget: 4 * time.Minute}},
	"race-all": {{name: "race-all", packages: not(under("itest")), build: raceBuild, flags: raceFlags, short: true, slow: true}},
	"release": append([]stage{unit.forRelease(), sim.forRelease(), plantedBugs.forRelease(), e2ePrograms, e2e.forRelease(),
		testsOf("0.4"), testsOf("0.5")}, arm64...),
	"arm64":      arm64,
	"compat-0.4": {e2ePrograms, testsOf("0.4")},
	"compat-0.5": {e2ePrograms, testsOf("0.5")},
}

func (s stage) forRelease() stage {
	s.name, s.release, s.follows, s.budget = "release-"+s.name, true, nil, 0
	return s
}

var (
	isSimulation = under("itest/sim", "itest/model")
	isEndToEnd   = under("itest/e2e", "itest/harness", "itest/smoke")
	isConcurrent = under("blockstore", "cs", "ha", "meta/leader", "meta/chunks/sessions", "meta/internal", "target")
	// isCore selects the packages that store and serve data, and the linter. Compiling and linking the
	// tests of all others would almost double the time of a first make test.
	isCore = under("blockstore", "cs", "meta/chunks", "meta/fsm", "meta/leader", "meta/raft", "meta/snapshots", "ploop", "target", "itest/lint")
)

// isUnit takes all remaining packages, so that a new one cannot be left out.
func isUnit(dir string) bool { return !isSimulation(dir) && !isEndToEnd(dir) }

func isOther(dir string) bool { return isUnit(dir) && !isCore(dir) }

func everyTest(test) bool { return true }

// plantsBugs also selects the untagged tests that check more in a build with planted bugs.
func plantsBugs(t test) bool {
	return t.planted || t.name == "TestEachRuleIsNeeded" || t.name == "TestEachRuleHasAName"
}

// buildsProgram selects the tests that compile what other tests run, such as old releases.
func buildsProgram(t test) bool { return strings.HasPrefix(t.name, "TestBuild") }

func under(roots ...string) func(string) bool {
	return func(dir string) bool {
		return slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(dir+"/", root+"/") })
	}
}

func not(selects func(string) bool) func(string) bool {
	return func(dir string) bool { return !selects(dir) }
}
