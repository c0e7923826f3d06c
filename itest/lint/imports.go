// Package lint checks what the compiler does not: that packages import only what is below them,
// that functions, files and types stay small, and that the project's conventions are kept. Its
// tests are the checks (make lint).
package lint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"sort"
	"strings"
)

const module = "pstorage"

// allowed says which packages of the module a part of the code may import, besides its own and
// those below it. The longest prefix of a package's path counts.
var allowed = map[string][]string{
	"internal":                 nil,
	"cs/chunk":                 nil,
	"cs/disk":                  nil,
	"blockstore/clock":         nil,
	"cs/wire/polling":          nil,
	"cs/wire/handoff":          nil,
	"cs/wire":                  {"cs/chunk", "cs/storeapi", "meta/packpb", "meta/rules", "cs/wire/polling", "cs/wire/handoff"},
	"cs/wire/access":           {"cs/wire", "meta/metapb", "meta/trust"},
	"cs/journal":               {"cs/chunk", "cs/disk"},
	"cs/shards":                {"cs/chunk", "cs/pack", "cs/storeapi", "cs/wire", "meta/packpb", "meta/rules"},
	"cs/packer":                {"cs/chunk", "cs/pack", "cs/shards", "cs/store", "cs/storeapi", "meta/packpb", "meta/rules"},
	"cs/pack":                  {"cs/chunk"},
	"cs/storeapi":              {"cs/chunk"},
	"cs/wire/wiretest":         {"cs/chunk", "cs/store", "cs/storeapi", "cs/wire"},
	"cs/store":                 {"cs/storeapi", "cs/chunk", "cs/disk", "cs/journal", "cs/pack", "meta/packpb", "meta/rules"},
	"meta/monitoring/activity": {"meta/metapb"},
	"cs": {"meta/packpb", "meta/monitoring/activity", "meta/metapb", "meta/client", "meta/discovery", "meta/raft/position", "meta/rules",
		"meta/scrubpb", "meta/trust"},
	"meta/snapshots/liveness": {"meta/metapb"},
	"meta/rules":              nil,
	"meta/license":            nil,
	"meta/raft/position":      nil,
	"meta/metapb":             {"meta/packpb", "meta/scrubpb"},
	"meta/packpb":             nil,
	"meta/scrubpb":            nil,
	"meta/targetpb":           {"meta/metapb"},
	"meta/hapb":               nil,
	"meta/mirrorpb":           nil,
	"meta/discovery":          nil,
	"meta/networks":           nil,
	"meta/trust":              {"meta/discovery"},
	"meta/trust/spake2plus":   nil,
	"meta/raft/requestid":     {"meta/metapb"},
	"meta/client":             {"meta/metapb", "meta/raft/position", "meta/raft/requestid", "meta/targetpb", "meta/discovery", "meta/trust"},
	"meta":                    nil,
	"meta/services/targets":   {"meta", "ploop/descriptor"},
	"ploop/descriptor":        nil,
	"blockstore/block":        {"cs/wire/handoff"},
	"blockstore/cache":        {"blockstore/block", "cs/disk", "meta/rules"},
	"blockstore": {"cs/pack", "cs/shards", "meta/packpb", "cs/wire", "cs/chunk", "cs/storeapi", "meta/monitoring/activity", "meta/snapshots/liveness",
		"meta/metapb", "meta/raft/requestid", "meta/rules", "meta/trust"},
	"backup/mirror":   {"backup", "blockstore/block", "meta/mirrorpb"},
	"backup/stream":   nil,
	"backup":          {"blockstore/block"},
	"target/scsi":     {"blockstore/block", "target/internal"},
	"target/internal": {"blockstore/block", "cs/wire/polling", "cs/wire/handoff", "meta/rules"},
	"target/nbd":      {"blockstore/clock", "blockstore/block", "cs/wire/polling", "cs/wire/handoff"},
	"target/vhost":    {"blockstore/block", "cs/wire/polling", "cs/wire/handoff"},
	"target/forward":  {"blockstore", "meta/metapb", "meta/rules"},
	"target/fuse":     {"blockstore/block", "blockstore/files"},
	"target/iscsi":    {"blockstore/block", "target/internal", "target/scsi", "target/forward/forwardpb", "cs/wire/polling", "cs/wire/handoff"},
	"ha/address":      {"meta/rules"},
	"ha/agent":        {"cs/wire", "meta/hapb", "meta/metapb", "meta/rules"},
	"ha/parts":        {"ha/address", "ha/agent", "meta/hapb"},
	"target":          {"blockstore", "ha", "meta/hapb", "meta/metapb", "meta/targetpb", "ploop"},
	"ploop/imagetest": {"blockstore/block", "blockstore/blocktest", "cs/disk", "itest/harness/blockdata"},
	"ploop/namespace": {"ploop", "blockstore/files", "blockstore/block"},
	"ploop":           {"blockstore/block"},
	"admin":           {"meta", "cs", "blockstore", "backup", "ha", "target", "ploop"},
	"admin/admintest": {"admin", "backup/repo", "meta", "itest/harness"},
	"admin/attr":      {"admin/size", "meta/metapb", "meta/packpb", "meta/chunks/topology"},
	"admin/size":      nil,
	"admin/internal/backupops": {"admin/attr", "admin/views", "backup", "blockstore", "meta/fsm", "meta/metapb",
		"meta/snapshots", "meta/targetpb"},
	"admin/views": {"admin/attr", "admin/size", "backup/stream", "meta/chunks/topology", "meta/hapb", "meta/license", "meta/metapb",
		"meta/mirrorpb", "meta/packpb", "meta/scrubpb", "meta/targetpb", "target/nbd"},
	"cli/print":            {"admin/size", "admin/views", "backup/stream", "meta/hapb", "meta/license", "meta/metapb", "meta/targetpb", "target/nbd"},
	"admin/report":         {"meta/metapb"},
	"cli":                  {"admin", "meta", "cs", "blockstore", "backup", "ha", "target", "ploop"},
	module:                 {"cli"},
	"itest/model":          nil,
	"itest":                {"admin", "cli", "meta", "cs", "blockstore", "backup", "ha", "target", "ploop"},
	"blockstore/blocktest": {"blockstore/block", "itest/harness/blockdata"},
}

// allMayUse lists what every part may import.
var allMayUse = []string{"internal"}

// testsMayUse lists what tests of every part may import as well.
var testsMayUse = []string{"cs/disk/disktest", "cs/store", "itest", "blockstore/blocktest", "blockstore/block", "backup"}

// forbidden lists what a part of the code must not link, not even through other packages.
var forbidden = map[string][]string{
	"admin":      {module + "/cli", "github.com/spf13/cobra"},
	"backup":     {module + "/cs/store", "go.etcd.io/bbolt"},
	"blockstore": {module + "/cs/store", "go.etcd.io/bbolt"},
}

// floors lists the parts of the code from the bottom up. If a part uses lower ones through an
// interface, its tests may use the real ones.
var floors = []string{"meta", "cs", "blockstore", "ploop", "target", "admin", "cli"}

// below returns the floors below the one that a package is on.
func below(from string) []string {
	for i, floor := range floors {
		if within(from, floor) {
			return floors[:i]
		}
	}
	return nil
}

// Package is what `go list -json` reports about a package.
type Package struct {
	ImportPath   string
	Imports      []string
	Deps         []string // direct and indirect imports
	TestImports  []string
	XTestImports []string
}

// Packages returns the module's packages. dir is the module's folder.
func Packages(dir string) ([]Package, error) {
	list := exec.Command("go", "list", "-buildvcs=false", "-tags=e2e", "-e", "-json=ImportPath,Imports,Deps,TestImports,XTestImports", "./...")
	list.Dir = dir
	text, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var packages []Package
	for decoder := json.NewDecoder(bytes.NewReader(text)); ; {
		var p Package
		switch err := decoder.Decode(&p); {
		case errors.Is(err, io.EOF):
			return packages, nil
		case err != nil:
			return nil, err
		}
		packages = append(packages, p)
	}
}

// Upward returns a sentence for each import that is not allowed, sorted.
func Upward(packages []Package) (wrong []string) {
	for _, p := range packages {
		from := strings.TrimPrefix(p.ImportPath, module+"/")
		for _, imported := range p.Imports {
			if !mayImport(from, imported, nil) {
				wrong = append(wrong, fmt.Sprintf("%s must not import %s", from, imported))
			}
		}
		for _, imported := range append(p.TestImports, p.XTestImports...) {
			if !mayImport(from, imported, slices.Concat(testsMayUse, below(from))) {
				wrong = append(wrong, fmt.Sprintf("tests of %s must not import %s", from, imported))
			}
		}
	}
	sort.Strings(wrong)
	return wrong
}

// Linked returns a sentence for each forbidden dependency, and for each test package that the
// program links, sorted.
func Linked(packages []Package) (wrong []string) {
	for _, p := range packages {
		from := strings.TrimPrefix(p.ImportPath, module+"/")
		part, _, _ := strings.Cut(from, "/")
		for _, dep := range p.Deps {
			banned := slices.ContainsFunc(forbidden[part], func(prefix string) bool { return within(dep, prefix) })
			if banned && !isTestPackage(p.ImportPath) || from == module && isTestPackage(dep) {
				wrong = append(wrong, fmt.Sprintf("%s must not link %s", from, dep))
			}
		}
	}
	sort.Strings(wrong)
	return wrong
}

// isTestPackage reports whether a package of the module is in a directory like itest or disktest.
func isTestPackage(path string) bool {
	return within(path, module) && strings.Contains(path+"/", "test/")
}

func mayImport(from, imported string, besides []string) bool {
	to, ours := strings.CutPrefix(imported, module+"/")
	if !ours {
		return true
	}
	if family(from) != "" && family(to) != "" && family(from) != family(to) {
		return false
	}
	rule, known := ruleOf(from)
	if !known {
		return false
	}
	for _, prefix := range slices.Concat([]string{rule}, allowed[rule], allMayUse, besides) {
		if within(to, prefix) {
			return true
		}
	}
	return false
}

// family returns the family of commands that a package belongs to, or "". Families share code only
// through admin and cli/cmdutil.
func family(path string) string {
	if rest, found := strings.CutPrefix(path, "cli/cmd/"); found {
		name, _, _ := strings.Cut(rest, "/")
		return name
	}
	return ""
}

// ruleOf returns the longest key of allowed that is a prefix of the package's path.
func ruleOf(path string) (rule string, known bool) {
	for key := range allowed {
		if within(path, key) && (!known || len(key) > len(rule)) {
			rule, known = key, true
		}
	}
	return rule, known
}

func within(path, prefix string) bool { return path == prefix || strings.HasPrefix(path, prefix+"/") }
