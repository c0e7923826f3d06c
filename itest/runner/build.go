package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A build is a way to compile tests. The zero value is the normal one.
type build struct {
	name   string
	source string // the root of the module; empty: today's
	flags  []string
	env    []string
	// shipped builds ignore TEST_GOFLAGS, with which the Makefile trades speed for compile time.
	shipped bool
	// emulator runs the programs of a build for another processor.
	emulator string
}

// quickDependencies compiles the libraries faster, for a build that shares them with no other.
var quickDependencies = []string{"-gcflags=std=-dwarf=false", "-gcflags=github.com/...=-dwarf=false -l",
	"-gcflags=golang.org/...=-dwarf=false -l", "-gcflags=google.golang.org/...=-dwarf=false -l"}

var (
	testBuild    = build{}
	shippedBuild = build{name: "shipped", shipped: true}
	raceBuild    = build{name: "race", flags: append(quickDependencies, "-race"), env: []string{"CGO_ENABLED=1"}}
)

// lazyCollector saves the third of their time that compilers and tests spend collecting garbage.
var lazyCollector = []string{"GOGC=400", "GOMEMLIMIT=2GiB"}

// stripped halves the time to link. Stack traces do not need the symbols.
const stripped = "-ldflags=-s -w"

// testPackage is a package that has tests.
type testPackage struct {
	dir     string   // relative to the root of the module
	program string   // the absolute path of its test program
	tests   []string // the test functions, fuzz targets and examples
}

// goFlags returns the environment variable with which go compiles as the build does.
func (b build) goFlags() string {
	if b.shipped {
		return "GOFLAGS=" + os.Getenv("GOFLAGS")
	}
	return "GOFLAGS=" + os.Getenv("GOFLAGS") + " " + os.Getenv("TEST_GOFLAGS")
}

// goTool runs a go command with the flags of the build, and returns its output.
func (b build) goTool(ctx context.Context, verb string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, "go", slices.Concat([]string{verb, "-buildvcs=false", "-tags=e2e"}, b.flags, args)...)
	command.Env = slices.Concat(lazyCollector, os.Environ(), b.env, []string{b.goFlags()})
	command.Dir = b.source
	command.Stderr = os.Stderr
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", verb, err, out)
	}
	return string(out), nil
}

// list returns the packages of the module that have tests.
func (b build) list(ctx context.Context) (packages []testPackage, _ error) {
	out, err := b.goTool(ctx, "list", "-find", "-f", `{{.ImportPath}} {{join .TestGoFiles " "}} {{join .XTestGoFiles " "}}`, "./...")
	if err != nil {
		return nil, err
	}
	root, err := filepath.Abs(filepath.Join(cacheDir, "tests", cmp.Or(b.name, "normal")))
	if err != nil {
		return nil, err
	}
	namesakes := map[string]int{} // go test names a program after the last element of its path
	for line := range strings.Lines(out) {
		fields := strings.Fields(line)
		path, files := fields[0], fields[1:]
		if len(files) == 0 {
			continue
		}
		_, dir, _ := strings.Cut(path, "/")
		name := filepath.Base(path) + ".test"
		p := testPackage{dir: dir, program: filepath.Join(root, strconv.Itoa(namesakes[name]), name)}
		namesakes[name]++
		for _, file := range files {
			source, err := os.ReadFile(filepath.Join(b.source, dir, file))
			if err != nil {
				return nil, err
			}
			p.tests = append(p.tests, testsIn(string(source))...)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

var testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\(`)

func testsIn(source string) (tests []string) {
	for _, match := range testDeclaration.FindAllStringSubmatch(source, -1) {
		if match[1] != "TestMain" {
			tests = append(tests, match[1])
		}
	}
	return tests
}

// compile brings the test programs of the jobs up to date.
func (b build) compile(ctx context.Context, jobs []job) error {
	if err := b.findEmulator(); err != nil {
		return err
	}
	byOutput := map[string][]string{}
	for _, j := range jobs {
		output := filepath.Dir(j.program) + "/"
		byOutput[output] = append(byOutput[output], "./"+j.dir)
	}
	for output, dirs := range byOutput {
		if _, err := b.goTool(ctx, "test", append([]string{"-c", "-vet=off", stripped, "-o", output}, slices.Compact(dirs)...)...); err != nil {
			return err
		}
	}
	return nil
}

// compileProduct builds the pstorage binary, and returns its absolute path. It keeps the symbol
// table, which the harness needs to give a daemon a wrong clock.
func (b build) compileProduct(ctx context.Context) (string, error) {
	program, err := filepath.Abs(filepath.Join(cacheDir, "tests", b.name, "pstorage"))
	if err == nil {
		_, err = b.goTool(ctx, "build", "-ldflags=-w", "-o", program, ".")
	}
	return program, err
}
