package catalog

import (
	"flag"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/internal/english"
)

var update = flag.Bool("update", false, "rewrite docs/reference/conditions.md")

const introduction = `# Conditions

<!-- Generated from internal/catalog by "make docs". Do not edit. -->

A condition is a problem that "pstorage stat", the console and the REST API report for as long as it
lasts. Their advice names the servers and volumes concerned, so prefer it to the general remedies on
this page. Most conditions are also [events](events.md) when they begin and end. Codes are stable
across versions, but messages are not.

| Severity | Meaning |
| --- | --- |
| warning | Something needs attention. No request waits, and no replica is missing. |
| degraded | Something is missing, but no request waits yet. |
| blocked | Requests of clients wait. |
| failure | Data cannot be read, or the cluster has stopped repairing itself. |
| unknown | The metadata leader cannot tell yet. |

The alert time is when the condition's event becomes an error, and so reaches a [receiver that
pages](../how-to/monitoring.md#send-alerts). A planned condition, such as a server that an
administrator has stopped, does not alert unless its entry says so.

In "pstorage stat --json", a condition has the fields "condition" (the code), "severity", "kind",
"objects", "count", "what", "summary", "advice", "runbook", "caused_by" and "since_unix". Each of
the following headings gives the subsystem name for "get-event --system".
`

type section struct{ system, title string }

var sections = []section{
	{Journal, "Metadata servers"}, {Metadata, "Cluster and chunk servers"}, {Volumes, "Volumes, backups and mirrors"},
	{Serving, "Targets and high availability"}, {Trust, "Security"}, {Network, "Network"}, {Settings, "Configuration"},
}

func TestTheReferencePageIsCurrent(t *testing.T) {
	const name = docsDir + "reference/conditions.md"
	var page strings.Builder
	page.WriteString(codeSpans(introduction))
	for _, s := range sections {
		fmt.Fprintf(&page, "\n## %s (%s)\n", s.title, s.system)
		for _, r := range Rows() {
			if r.System == s.system {
				page.WriteString(describe(r))
			}
		}
	}
	if *update {
		if err := os.WriteFile(name, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, name) != page.String() {
		t.Error(`docs/reference/conditions.md is stale; run "make docs"`)
	}
}

func describe(r Row) string {
	severities := strings.ReplaceAll(strings.Trim(fmt.Sprint(r.Severities), "[]"), " ", " or ")
	return fmt.Sprintf("\n### %s\n\n%s\n\n- Severity: %s\n- Alert: %s\n%s\n- Runbook: [%s](../%s)\n", r.Code, wrap(r.Meaning, ""), severities, alert(r),
		wrap("- Remedy: "+codeSpans(english.Sentence(english.Agree(1, r.Remedy))), "  "), path.Base(r.Runbook), r.Runbook)
}

// alert says when the event of a condition is an error.
func alert(r Row) string {
	when := func(blocks bool) string {
		for _, age := range []time.Duration{0, r.Event.Escalates, lingering} {
			if r.Event.Ended == "" || r.Event.LevelAt(age, blocks) != Error {
				continue
			}
			if age = max(age, r.Event.Settles); age > 0 {
				return "after " + english.Duration(age)
			}
			return "at once"
		}
		return "never"
	}
	blocks := func(s Severity) bool { return s == Blocked || s == Failure }
	text := when(blocks(r.Severities[0]))
	if slices.ContainsFunc(r.Severities, blocks) && when(true) != text {
		text += "; " + when(true) + " if clients are affected"
	}
	if r.Event.Overdue > 0 {
		text = strings.TrimPrefix(text+"; after "+english.Duration(r.Event.Overdue)+" if it is planned", "never; ")
	}
	return text
}

// codeSpans turns the quotes of messages into those of Markdown.
func codeSpans(text string) string { return strings.ReplaceAll(text, `"`, "`") }

// wrap breaks a paragraph at 100 columns, but not within a code span.
func wrap(text, indent string) string {
	var lines []string
	for i, word := range regexp.MustCompile("(?:`[^`]*`|\\S)+").FindAllString(text, -1) {
		switch last := len(lines) - 1; {
		case i == 0:
			lines = append(lines, word)
		case len(lines[last])+1+len(word) > 100:
			lines = append(lines, indent+word)
		default:
			lines[last] += " " + word
		}
	}
	return strings.Join(lines, "\n")
}
