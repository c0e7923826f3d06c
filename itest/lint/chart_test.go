package lint

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"text/template/parse"
)

// These checks need no Helm. The acceptance test "kubernetes" lints and installs the chart.

const chartDir = moduleDir + "/admin/csi/chart"

var (
	usedValue = regexp.MustCompile(`\.Values((?:\.\w+)+)`)
	// pstorageArguments matches a container's list of arguments that begins with a pstorage command.
	pstorageArguments = regexp.MustCompile(`(?s)args:\s+- (csi[\w-]*)\n(.*?)securityContext:`)
	commonArguments   = regexp.MustCompile(`(?s)define "pstorage.flags".*?\n\n`)
	passedFlag        = regexp.MustCompile(`(--[\w-]+)=`)
)

func chartTemplates(t *testing.T) map[string]string {
	paths, err := filepath.Glob(chartDir + "/templates/*")
	if err != nil || len(paths) == 0 {
		t.Fatalf("the chart has no templates: %v", err)
	}
	templates := map[string]string{}
	for _, path := range paths {
		templates[filepath.Base(path)] = readPage(t, path)
	}
	return templates
}

type valuesSchema struct{ Properties map[string]*valuesSchema }

func TestChartTemplatesParseAndUseOnlyDeclaredValues(t *testing.T) {
	var root valuesSchema
	if err := json.Unmarshal([]byte(readPage(t, chartDir+"/values.schema.json")), &root); err != nil {
		t.Fatal(err)
	}
	for name, text := range chartTemplates(t) {
		tree := parse.New(name)
		tree.Mode = parse.SkipFuncCheck
		if _, err := tree.Parse(text, "", "", map[string]*parse.Tree{}); err != nil {
			t.Error(err)
		}
		for _, used := range usedValue.FindAllStringSubmatch(text, -1) {
			schema := &root
			for key := range strings.SplitSeq(used[1][1:], ".") {
				if schema = schema.Properties[key]; schema == nil {
					t.Errorf("%s: the schema does not declare %s", name, used[0])
					break
				}
			}
		}
	}
}

func TestChartPassesOnlyFlagsThatExist(t *testing.T) {
	templates, reference := chartTemplates(t), readPage(t, moduleDir+"/docs/reference/commands.md")
	common := commonArguments.FindString(templates["_helpers.tpl"])
	for _, name := range []string{"controller.yaml", "node.yaml", "datapath.yaml", "evictor.yaml"} {
		found := pstorageArguments.FindStringSubmatch(templates[name])
		if found == nil || common == "" {
			t.Fatalf("%s: cannot find the arguments of pstorage", name)
		}
		_, help, _ := strings.Cut(reference, "# pstorage "+found[1]+"\n")
		help, _, _ = strings.Cut(help, "\n#")
		for _, flag := range passedFlag.FindAllStringSubmatch(strings.Replace(found[2], `include "pstorage.flags"`, common, 1), -1) {
			listed := strings.Contains(help, flag[1]+" ") || strings.Contains(help, flag[1]+"` ")
			if global := flag[1] == "--cluster" || flag[1] == "--mds"; !global && !listed {
				t.Errorf("%s: pstorage %s has no flag %s", name, found[1], flag[1])
			}
		}
	}
}

func TestChartProbesEachDriverAndDataPath(t *testing.T) {
	templates := chartTemplates(t)
	for name, command := range map[string]string{"controller.yaml": "csi", "node.yaml": "csi", "datapath.yaml": "csi-datapath"} {
		if !regexp.MustCompile(`livenessProbe: .*"pstorage" "` + command + `" "--probe"`).MatchString(templates[name]) {
			t.Errorf("%s has no liveness probe", name)
		}
	}
}

func TestChartProtectsTheDataPathFromMemoryPressure(t *testing.T) {
	templates := chartTemplates(t)
	for _, setting := range []string{"SYS_RESOURCE", "IPC_LOCK", "priorityClassName: system-node-critical"} {
		if !strings.Contains(templates["datapath.yaml"]+templates["_helpers.tpl"], setting) {
			t.Errorf("the data path lacks %s", setting)
		}
	}
	if strings.Contains(readPage(t, chartDir+"/values.yaml"), "limits:") {
		t.Error("the chart sets a limit by default")
	}
}
