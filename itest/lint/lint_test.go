package lint

import (
	"sync"
	"testing"
)

const moduleDir = "../.."

// readModule parses the module once for all tests.
var readModule = sync.OnceValues(func() (*Source, error) { return Read(moduleDir) })

func TestImportsRunDownwards(t *testing.T) {
	packages, err := Packages(moduleDir)
	if err != nil {
		t.Fatal(err)
	}
	if len(packages) == 0 {
		t.Fatal("no packages found")
	}
	for _, sentence := range append(Upward(packages), Linked(packages)...) {
		t.Error(sentence)
	}
}

func TestAnUpwardImportIsSeen(t *testing.T) {
	wrong := Upward([]Package{
		{ImportPath: "pstorage/cs/store", Imports: []string{"pstorage/target/nbd", "pstorage/cs/chunk", "fmt"}},
		{ImportPath: "pstorage/meta", TestImports: []string{"pstorage/cli", "pstorage/meta/metapb"}},
		{ImportPath: "pstorage/brandnew", Imports: []string{"pstorage/meta"}},
		{ImportPath: "pstorage/cs/wire", Imports: []string{"pstorage/cs/wirelike"}},
		{ImportPath: "pstorage/cli/cmd/nbd", Imports: []string{"pstorage/cli/cmd/volume", "pstorage/cli/cmdutil"}},
	})
	if len(wrong) != 5 {
		t.Errorf("found %d: %q; want one per package", len(wrong), wrong)
	}
}

func TestAForbiddenDependencyIsSeen(t *testing.T) {
	wrong := Linked([]Package{
		{ImportPath: "pstorage/blockstore/files", Deps: []string{"pstorage/cs/storeapi", "go.etcd.io/bbolt/errors"}},
		{ImportPath: "pstorage/admin", Deps: []string{"pstorage/cli/print", "pstorage/meta/client"}},
		{ImportPath: "pstorage", Deps: []string{"pstorage/cs/disk/disktest", "pstorage/cs/store", "net/http/httptest"}},
	})
	if len(wrong) != 3 {
		t.Errorf("found %d: %q; want one per package", len(wrong), wrong)
	}
}

func TestFunctionsFilesAndTypesStaySmall(t *testing.T) {
	source, err := readModule()
	if err != nil {
		t.Fatal(err)
	}
	t.Log(source.Report())
	for _, sentence := range append(source.Oversized(), source.Overgrown()...) {
		t.Error(sentence)
	}
	if median := source.Quantile(.5); median > maxMedianLines {
		t.Errorf("the median function has %d lines; the limit is %d", median, maxMedianLines)
	}
	if ninth := source.Quantile(.9); ninth > maxNinthLines {
		t.Errorf("nine in ten functions are within %d lines; the limit is %d", ninth, maxNinthLines)
	}
}

func TestHabitsAreKept(t *testing.T) {
	source, err := readModule()
	if err != nil {
		t.Fatal(err)
	}
	for _, sentence := range source.Habits {
		t.Error(sentence)
	}
}
