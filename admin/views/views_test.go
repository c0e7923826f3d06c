package views

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/meta/metapb"
)

// jsonFields maps the JSON names of a struct's fields to their types.
func jsonFields(s *ast.StructType) map[string]string {
	fields := map[string]string{}
	for _, f := range s.Fields.List {
		if f.Tag != nil {
			name, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
			fields[name] = types.ExprString(f.Type)
		}
	}
	return fields
}

// structsBelow returns the JSON fields of each struct in the product's source, by its position.
// Reading the source finds a new view without anyone having to list it.
func structsBelow(t *testing.T, dirs ...string) map[string]map[string]string {
	all, files := map[string]map[string]string{}, token.NewFileSet()
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if s, ok := node.(*ast.StructType); ok {
				all[files.Position(s.Pos()).String()] = jsonFields(s)
			}
		}
		return nil
	}
	for _, dir := range dirs {
		if err := filepath.WalkDir(dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func TestAmbiguousJSONFieldsHaveTwins(t *testing.T) {
	twins := map[string][]string{"replicas": {"replicas_norm", "replica_count"}, "snapshots": {"snapshot_count", "snapshot_bytes"}}
	times := 0
	for at, fields := range structsBelow(t, "../../admin", "../../cli") {
		for name := range fields {
			if stem, found := strings.CutSuffix(name, "_unix"); found {
				times++
				if fields[stem] != "time.Time" && fields[stem+"_at"] != "time.Time" {
					t.Errorf("%s: %s has no twin in RFC 3339", at, name)
				}
			}
			if want := twins[name]; want != nil && !slices.ContainsFunc(want, func(twin string) bool { return fields[twin] != "" }) {
				t.Errorf("%s: %s needs one of %v beside it", at, name, want)
			}
		}
	}
	if times == 0 {
		t.Error("no views were found")
	}
}

func TestTimesAreInUTCAndUnknownOnesAreZero(t *testing.T) {
	v := NewVolume(&metapb.FileInfo{CreatedUnix: 86400})
	if got := v.CreatedAt.Format(time.RFC3339); got != "1970-01-02T00:00:00Z" || !v.OldestAt.IsZero() {
		t.Errorf("created %s, verified %v", got, v.OldestAt)
	}
}
