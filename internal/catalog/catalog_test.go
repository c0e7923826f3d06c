package catalog

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	moduleDir = "../../"
	docsDir   = moduleDir + "docs/"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachRowIsComplete(t *testing.T) {
	for _, r := range Rows() {
		if !regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`).MatchString(r.Code) || len(r.Severities) == 0 || !strings.HasSuffix(r.Meaning, ".") ||
			r.Remedy == "" || r.Runbook == "" || !slices.ContainsFunc(sections, func(s section) bool { return s.system == r.System }) {
			t.Errorf("incomplete: %+v", r)
		}
		for _, other := range append([]string{r.Event.Becomes}, r.Event.HiddenBy...) {
			if _, known := Lookup(other); !known && other != "" {
				t.Errorf("%s refers to %s, which has no row", r.Code, other)
			}
		}
	}
}

func TestEachConditionAlertsUnlessItIsKnownToNeedNoAdministrator(t *testing.T) {
	silent := map[string]string{
		"authority-change": "planned", "cluster-shutdown": "planned", "host-removal": "planned", "host-maintenance": "host-maintenance-overdue alerts",
		"chunk-server-down": "chunk-server-offline alerts", "host-down": "chunk-server-offline alerts", "cluster-health": "its causes alert",
		"encoding-weaker": "packing-stalled alerts", "tenant-limit-reached": "the tenant gets the error",
		"chunk-server-replaying": "it ends", "leader-changed": "it ends", "loss-search": "it ends",
	}
	for _, r := range Rows() {
		alerts := r.Event.Ended != "" && (r.Event.LevelAt(24*time.Hour, false) == Error || r.Event.Overdue > 0)
		if alerts == (silent[r.Code] != "") {
			t.Errorf("%s: alerts within a day: %v", r.Code, alerts)
		}
	}
}

func TestEachRunbookExists(t *testing.T) {
	for _, r := range Rows() {
		checkRunbook(t, r.Code, r.Runbook)
	}
}

// checkRunbook checks that a link, relative to docs, leads to a page and its heading.
func checkRunbook(t *testing.T, owner, link string) {
	t.Helper()
	page, anchor, _ := strings.Cut(link, "#")
	text, err := os.ReadFile(docsDir + page)
	if err != nil {
		t.Errorf("%s: %v", owner, err)
	} else if anchor != "" && !slices.Contains(anchors(string(text)), anchor) {
		t.Errorf("%s: %s has no heading #%s", owner, page, anchor)
	}
}

func anchors(page string) (all []string) {
	for _, title := range matches(`(?m)^#+ +(.+)$`, page) {
		all = append(all, strings.ReplaceAll(regexp.MustCompile(`[^\pL\pN _-]`).ReplaceAllString(strings.ToLower(title), ""), " ", "-"))
	}
	return all
}

// matches returns what the first group of a pattern matches in a text.
func matches(pattern, text string) (all []string) {
	for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, found[1])
	}
	return all
}

// The compiler refuses a Code that is not from this package, as long as the type is opaque. That
// leaves the zero value, which a source gets if it forgets the field.
func TestNoConditionCanBeRaisedWithoutARow(t *testing.T) {
	if code := reflect.TypeFor[Code](); code.Kind() != reflect.Struct || code.NumField() != 1 || code.Field(0).IsExported() {
		t.Errorf("other packages can create a %v", code)
	}
	literals := 0
	eachSource(t, func(path string, f *ast.FuncDecl) {
		setsCode, lacksCode := false, false
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				setsCode = setsCode || slices.ContainsFunc(n.Lhs, func(e ast.Expr) bool { return strings.HasSuffix(types.ExprString(e), ".Code") })
			case *ast.CompositeLit:
				if n.Type != nil && types.ExprString(n.Type) == "health.Condition" {
					literals++
					lacksCode = lacksCode || !slices.ContainsFunc(n.Elts, isCodeField)
				}
			}
			return true
		})
		if lacksCode && !setsCode {
			t.Errorf("%s: %s creates a condition without a code", path, f.Name)
		}
	})
	if literals < 50 {
		t.Errorf("only %d conditions were found in the source", literals)
	}
}

func isCodeField(e ast.Expr) bool {
	field, keyed := e.(*ast.KeyValueExpr)
	return keyed && types.ExprString(field.Key) == "Code"
}

// eachSource visits the functions of the product's files that create conditions.
func eachSource(t *testing.T, visit func(path string, f *ast.FuncDecl)) {
	for _, dir := range []string{"admin", "cli", "meta"} {
		err := filepath.WalkDir(moduleDir+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || !strings.Contains(read(t, path), "health.Condition{") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for _, d := range file.Decls {
				if f, isFunc := d.(*ast.FuncDecl); isFunc {
					visit(path, f)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheAlertRulesAgreeWithTheCatalog(t *testing.T) {
	covered := map[string]bool{}
	for _, rule := range strings.Split(read(t, docsDir+"prometheus/alerts.yml"), "- alert: ")[1:] {
		name, _, _ := strings.Cut(rule, "\n")
		for _, code := range alternatives(`condition[=!]~?"([^"]+)"`, rule) {
			if _, known := Lookup(code); !known {
				t.Errorf("%s: there is no condition %s", name, code)
			}
		}
		if !strings.Contains(rule, "pstorage_mds_conditions") {
			continue
		}
		only, except := alternatives(`condition=~?"([^"]+)"`, rule), alternatives(`condition![=~]"([^"]+)"`, rule)
		severities := alternatives(`severity=~?"([^"]+)"`, rule)
		want := "{{ $labels.condition }}"
		if !strings.Contains(rule, "by (job, condition)") {
			want = strings.Join(only, "|")
		}
		if !strings.Contains(rule, `remedy: "conditions.md#`+want+`"`) {
			t.Errorf("%s does not link to conditions.md#%s", name, want)
		}
		for _, r := range Rows() {
			for _, s := range r.Severities {
				if (only == nil || slices.Contains(only, r.Code)) && !slices.Contains(except, r.Code) && (severities == nil || slices.Contains(severities, string(s))) {
					covered[r.Code+" "+string(s)] = true
				}
			}
		}
	}
	for _, r := range Rows() {
		for _, s := range r.Severities {
			if s != Unknown && !covered[r.Code+" "+string(s)] && !slices.Contains(withoutAlert, r.Code) {
				t.Errorf("no alert fires for %s with the severity %s", r.Code, s)
			}
		}
	}
}

func TestEachAlertHasTheRunbookOfItsConditions(t *testing.T) {
	unseen := maps.Clone(byMetric)
	for _, rule := range strings.Split(read(t, docsDir+"prometheus/alerts.yml"), "- alert: ")[1:] {
		name, _, _ := strings.Cut(rule, "\n")
		delete(unseen, name)
		link := filepath.Join("troubleshooting", strings.Join(matches(`runbook: (\S+)`, rule), ""))
		checkRunbook(t, name, link)
		for _, code := range append(alternatives(`condition=~?"([^"]+)"`, rule), byMetric[name]...) {
			if c, _ := Lookup(code); c.Row().Runbook != link {
				t.Errorf("%s links to %s, but the runbook of %s is %q", name, link, code, c.Row().Runbook)
			}
		}
	}
	if len(unseen) > 0 {
		t.Errorf("these alerts do not exist: %v", unseen)
	}
}

// byMetric has the conditions of the alerts that use another metric, such as one that names the
// object.
var byMetric = map[string][]string{
	"PstorageBackupFailed":       {"backup-failed"},
	"PstorageChunkServerDown":    {"chunk-server-down", "chunk-server-offline"},
	"PstorageCopiesMissing":      {"chunks-degraded", "shards-missing"},
	"PstorageDataLost":           {"blocks-lost"},
	"PstorageDiskDying":          {"disk-smart"},
	"PstorageDiskSlow":           {"disk-slow"},
	"PstorageMetadataServerDown": {"metadata-server-down"},
	"PstorageNodeSilent":         {"ha-node-silent"},
	"PstorageResourceNotServed":  {"ha-resource-broken", "ha-resource-waiting"},
	"PstorageVolumeDoubtful":     {"volume-doubtful"},
}

// withoutAlert has the conditions of byMetric, and those that an administrator has brought about.
var withoutAlert = append(slices.Concat(slices.Collect(maps.Values(byMetric))...), "host-maintenance", "host-removal")

// alternatives returns the values of the label matchers that a pattern finds.
func alternatives(pattern, rule string) (all []string) {
	for _, list := range matches(pattern, rule) {
		all = append(all, strings.Split(list, "|")...)
	}
	return all
}
