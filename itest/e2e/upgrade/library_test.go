//go:build e2e

package upgrade

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The packages that docs/reference/library.md promises to other programs.
var (
	dataLibrary = []string{"backup", "backup/stream", "blockstore", "blockstore/block", "meta/client"}
	library     = slices.Concat(dataLibrary, []string{"admin", "admin/attr", "admin/views", "meta/metapb"})
)

// internal is a part of the type of a field that other programs leave nil, as it is for the
// server's own goroutines.
const internal = ".Team *"

// Programs that use these packages of the release still compile.
func TestExportedNamesOfTheReleaseAreThere(t *testing.T) {
	has := exportedIn(t, repository, library)
	eachRelease(t, func(t *testing.T, r *release) {
		for _, name := range golden(t, r.testdata("library.txt"), func() []string { return r.exportedNames(t) }) {
			if !slices.Contains(has, name) && !strings.Contains(name, internal) {
				t.Errorf("%s is not there any more", name)
			}
		}
	})
}

// exportedNames lists the names in the packages that the release promised.
func (r *release) exportedNames(t *testing.T) []string {
	packages := library
	if r == first || r == second {
		packages = dataLibrary
	}
	dir := t.TempDir()
	script := "git -C ../../.. archive " + r.commit + " " + strings.Join(packages, " ") + " | tar -x -C " + dir
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return exportedIn(t, dir, packages)
}

// exportedIn lists the exported names of the packages below a directory. Functions, methods
// and struct fields have their types, too.
func exportedIn(t *testing.T, dir string, packages []string) (names []string) {
	t.Helper()
	for _, pkg := range packages {
		files, err := filepath.Glob(filepath.Join(dir, pkg, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files: %v", pkg, err)
		}
		for _, path := range files {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, declaration := range file.Decls {
				for _, name := range exported(declaration) {
					names = append(names, pkg+": "+name)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func exported(declaration ast.Decl) (names []string) {
	switch d := declaration.(type) {
	case *ast.FuncDecl:
		if receiver := receiverOf(d); d.Name.IsExported() && (receiver == "" || ast.IsExported(strings.Trim(receiver, "*."))) {
			names = append(names, "func "+receiver+d.Name.Name+signature(d.Type))
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			switch s := spec.(type) {
			case *ast.TypeSpec:
				if s.Name.IsExported() {
					names = append(append(names, "type "+s.Name.Name), fields(s)...)
				}
			case *ast.ValueSpec:
				for _, name := range s.Names {
					if name.IsExported() {
						names = append(names, d.Tok.String()+" "+name.Name)
					}
				}
			}
		}
	}
	return names
}

func receiverOf(d *ast.FuncDecl) string {
	if d.Recv == nil {
		return ""
	}
	return source(d.Recv.List[0].Type) + "."
}

// signature returns the types only, as parameters may be renamed.
func signature(f *ast.FuncType) string {
	return "(" + types(f.Params) + ") (" + types(f.Results) + ")"
}

func types(list *ast.FieldList) string {
	if list == nil {
		return ""
	}
	var all []string
	for _, field := range list.List {
		for range max(1, len(field.Names)) {
			all = append(all, source(field.Type))
		}
	}
	return strings.Join(all, ", ")
}

// fields returns the exported fields of a struct, or the methods of an interface.
func fields(s *ast.TypeSpec) (names []string) {
	var list *ast.FieldList
	switch kind := s.Type.(type) {
	case *ast.StructType:
		list = kind.Fields
	case *ast.InterfaceType:
		list = kind.Methods
	default:
		return nil
	}
	for _, field := range list.List {
		for _, name := range field.Names {
			if name.IsExported() {
				names = append(names, "field "+s.Name.Name+"."+name.Name+" "+source(field.Type))
			}
		}
		if len(field.Names) == 0 {
			names = append(names, "embedded "+s.Name.Name+"."+source(field.Type))
		}
	}
	return names
}

func source(node ast.Node) string {
	var out bytes.Buffer
	_ = printer.Fprint(&out, token.NewFileSet(), node) // a buffer returns no error
	return strings.Join(strings.Fields(out.String()), " ")
}
